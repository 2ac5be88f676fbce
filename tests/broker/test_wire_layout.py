"""Compare encoded arrays with their specified bytes, and try each limit of the codec from both sides."""

from concurrent.futures import ThreadPoolExecutor

import msgpack
import numpy as np
import pytest

from vicinal.broker import _arrays, codec
from vicinal.broker._body_size import measure_array

MIB = 2**20
TYPED = codec.WireFormat(typed_arrays=True)
PREFIX = codec.Prefix("run", "a", 0, wire=TYPED)


def extension(code, digits):
    return msgpack.packb(msgpack.ExtType(code, bytes.fromhex(digits)))


@pytest.mark.parametrize(
    ("value", "code", "digits"),
    [
        (np.array(-2.0), 1, "00 00000000000000c0"),
        (np.array([[1.0, -2.0]]), 1, "02 01000000 02000000 000000000000f03f 00000000000000c0"),
        (np.array([1, -2], ">i2"), 2, "69 02 0100 02000000 0100 feff"),
        (np.array([[True], [False]]), 2, "62 01 0200 02000000 01000000 00000000 01 00"),
        (np.zeros(0, "u1"), 2, "75 01 0100 00000000"),
        (np.float32(1.0), 3, "66 04 0000 00000000 0000803f"),
    ],
)
def test_arrays_have_the_specified_bytes(value, code, digits):
    payload = extension(code, digits)
    assert codec.pack(value, typed_arrays=True) == payload
    assert codec.unpack(payload, typed_arrays=True).tolist() == value.tolist()


@pytest.mark.parametrize(
    ("code", "digits"),
    [
        pytest.param(2, "62 01 0100 02000000 01 02", id="a bool of 2"),
        pytest.param(2, "75 01 0100 01000000 01 02", id="a value too many"),
        pytest.param(2, "75 01 0100 010000", id="a short typed header"),
        pytest.param(3, "75 01 0100 01000000 01", id="a scalar with a dimension"),
        pytest.param(1, "01 000000", id="a short header"),
        pytest.param(1, "", id="no header"),
        pytest.param(1, "00 000000000000f03f 00", id="a byte too many"),
        pytest.param(1, "05" + 5 * "00000000", id="five dimensions"),
        pytest.param(5, "00 000000000000f03f", id="an unknown code"),
    ],
)
def test_an_almost_valid_array_is_malformed(code, digits):
    with pytest.raises(codec.Malformed):
        codec.unpack(extension(code, digits), typed_arrays=True)


@pytest.mark.parametrize(("wire", "dimensions"), [(codec.STANDARD_FORMAT, 4), (TYPED, 32)])
def test_an_array_may_have_as_many_dimensions_as_the_limit(wire, dimensions):
    array = np.ones((10_000, *[1] * (dimensions - 1)))
    payload = codec.encode_body(array, wire)
    assert codec.unpack(payload, typed_arrays=wire.typed_arrays).shape == array.shape
    assert measure_array(array.shape, array.dtype) == len(payload)


def test_an_array_that_skips_the_wire_is_a_copy_like_one_that_arrives():
    array = np.arange(6, dtype=">i4").reshape(2, 3).T
    arrived = codec.decode(codec.encode(PREFIX, 0, 0, "k", array), TYPED).body
    copy = _arrays.to_wire_layout(array)
    array[0, 0] = 9
    assert (copy.dtype, copy.strides, copy.tolist()) == (arrived.dtype, arrived.strides, arrived.tolist())


@pytest.mark.parametrize(("mib", "beyond"), [(1, -1), (32, 1)])
def test_the_size_limit_may_be_at_either_end_of_its_range(mib, beyond):
    assert codec.WireFormat(mib * MIB).size_limit_mib == mib
    with pytest.raises(ValueError, match="size_limit"):
        codec.WireFormat(mib * MIB + beyond)


def test_all_counters_may_have_their_largest_value():
    last = codec.COUNT_LIMIT - 1
    message = codec.decode(codec.encode(codec.Prefix("run", "a", last, last), last, last, "k", None))
    assert [message.incarnation, message.since, message.epoch, message.round] == [last] * 4


def test_decoding_without_checks_gives_every_message_of_a_payload():
    payloads = [codec.encode(PREFIX, 1, round_, "k", "all", "one") for round_ in (4, 5)]
    messages = [codec.decode(payload) for payload in payloads]
    assert codec.decode_all_checked(payloads[0]) == messages[:1]
    assert codec.decode_all_checked(codec.encode_retransmission(True, payloads)) == messages


@pytest.mark.parametrize(
    "value",
    [
        -128,
        np.float32(-128),
        np.array([3, -128], "i1"),
        (1.0, -128.0, "text", np.zeros(0)),
        {"a": 2, "b": 128},
    ],
)
def test_the_largest_magnitude_is_found_in_any_value(value):
    assert codec.largest_magnitude(value) == 128


@pytest.mark.parametrize(
    "values",
    [
        pytest.param(("r", "a", 0, 0, 0, True, "kind", 1, None), id="a bool as the round"),
        pytest.param(("r", "a", 0, 0.0, 0, 0, "kind", 1, None), id="a float as a counter"),
        pytest.param(("r", "a", 0, 0, 0, 0, "kind", (1.0, float("nan")), None), id="NaN in a tuple"),
    ],
)
def test_an_almost_valid_message_is_malformed(values):
    with pytest.raises(codec.Malformed):
        codec.decode(codec.pack(values))


def test_a_retransmission_has_a_bool_and_only_messages():
    message = codec.encode(codec.Prefix("r", "a", 0), 0, 0, "kind", 1)
    assert codec.decode_all(codec.pack((False, message)))[0][0].again
    for values in [(1, message), (True, message, 1)]:
        with pytest.raises(codec.Malformed):
            codec.decode_all(codec.pack(values))


@pytest.mark.parametrize(("body", "depth"), [({}, 1), ({b"key": 1}, 2)])
def test_a_dict_may_be_nested_up_to_the_limit(body, depth):
    for _ in range(codec.NEST_LIMIT - depth):
        body = (body,)
    assert codec.unpack(codec.encode_body(body, TYPED)) == body
    with pytest.raises(ValueError, match=str(codec.NEST_LIMIT)):
        codec.encode_body((body,), TYPED)


def test_header_and_bodies_add_up_to_the_message():
    prefix = codec.Prefix("r", "a", 0)
    assert codec.measure_empty_message(prefix, 1, 300, "k") == len(codec.encode(prefix, 1, 300, "k", None))
    assert codec.measure_bodies(codec.decode(codec.encode(prefix, 1, 300, "k", None, "abc"))) == 4


@pytest.mark.parametrize(("mib", "advice"), [(2, "setting = 3 "), (3, "at most 3")])
def test_a_higher_size_limit_is_advised_only_if_there_is_one(monkeypatch, mib, advice):
    monkeypatch.setattr(codec, "MAX_MESSAGE_MIB", 3)
    prefix = codec.Prefix("r", "a", 0, wire=codec.WireFormat(size_setting="setting"))
    with pytest.raises(ValueError, match=advice):
        codec.encode(prefix, 0, 0, "kind", bytes(mib << 20))


def test_a_large_array_of_complex_numbers_is_refused():
    with pytest.raises(TypeError):
        codec.encode_body(np.ones(70_000, complex), TYPED)


def test_an_array_with_a_dimension_too_many_is_refused_by_its_sender():
    with pytest.raises(TypeError):
        codec.encode_body(np.ones((70_000, *[1] * 32), "u1"), TYPED)


@pytest.mark.parametrize("typed", [False, True])
def test_any_thread_can_encode(typed):
    with ThreadPoolExecutor(1) as thread:
        assert thread.submit(codec.pack, 5, typed_arrays=typed).result() == b"\x05"


def test_an_error_about_a_size_ends_with_the_limit_if_no_setting_can_raise_it():
    with pytest.raises(ValueError, match=f"{codec.SIZE_LIMIT}$"):
        codec.encode(codec.Prefix("r", "a", 0), 0, 0, "kind", bytes(codec.SIZE_LIMIT))
    with pytest.raises(codec.Malformed, match=r" 7$"):
        codec.unpack(bytes(8), limit=7)
