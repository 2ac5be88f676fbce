"""Test the wire format of arrays other than float64, and of messages above the standard size."""

import msgpack
import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from vicinal.broker import codec

TYPED = codec.WireFormat(typed_arrays=True)
TYPES = ["?", "i1", "i2", "i4", "i8", "u1", "u2", "u4", "u8", "f2", "f4", "f8", ">f4", ">i8"]


def transmit(body, wire=TYPED):
    return codec.decode(codec.encode(codec.Prefix("r", "a", 0, wire=wire), 0, 0, "k", body), wire).body


@pytest.mark.parametrize("name", TYPES)
def test_an_array_arrives_with_its_type_shape_and_bits(name):
    in_machine_order = np.dtype(name).newbyteorder("=")
    for shape in [(), (0, 3), (5,), (2, 3), (1, 2, 1, 2, 3)]:
        sent = np.random.default_rng(0).uniform(0, 100, shape).astype(name).T
        arrived = transmit({"x": sent})["x"]
        assert (type(arrived), arrived.dtype, arrived.shape) == (np.ndarray, in_machine_order, sent.shape)
        assert arrived.tobytes() == sent.astype(in_machine_order).tobytes()


def test_extreme_values_and_scalars_keep_their_bits():
    for sent in (np.uint64(2**64 - 1), np.int64(-(2**63)), np.float32(-0.0), np.float32(1e-45), np.True_):
        arrived = transmit(sent)
        assert type(arrived) is type(sent)
        assert arrived.tobytes() == sent.tobytes()


def test_what_the_standard_format_accepts_is_encoded_alike():
    body = (1, 2.5, np.float64(3), np.eye(2), {"a": [None, b"x", "y"]})
    assert codec.pack(body, typed_arrays=True) == codec.pack(body)


def test_the_standard_format_refuses_typed_arrays_at_both_ends():
    with pytest.raises(TypeError, match="cannot encode ndarray"):
        transmit(np.arange(3), codec.STANDARD_FORMAT)
    payload = codec.encode(codec.Prefix("r", "a", 0, wire=TYPED), 0, 0, "k", np.arange(3))
    for each in (payload, codec.encode_retransmission(True, [payload])):
        with pytest.raises(codec.Malformed, match="not an array"):
            codec.decode_all(each)


@pytest.mark.parametrize("body", [np.float32("nan"), np.array([1, np.inf], "f2")])
def test_typed_numbers_must_be_finite(body):
    with pytest.raises(ValueError, match="not finite"):
        transmit(body)
    with pytest.raises(codec.Malformed, match="not finite"):
        codec.decode(codec.pack(("r", "a", 0, 0, 0, 0, "k", body, None), typed_arrays=True), TYPED)


@pytest.mark.parametrize("body", [np.array([1j]), np.array(["a"]), np.ma.array([1], mask=[True])])
def test_other_arrays_are_refused(body):
    with pytest.raises(TypeError):
        transmit(body)


@given(
    st.sampled_from([2, 3]),
    st.sampled_from([b"b\x01", b"f\x04", b"O\x08", b""]),
    st.sampled_from([b"\x00\x00", b"\x01\x00\x02\x00\x00\x00", b"\xff\xff"]),
    st.binary(max_size=12),
)
def test_any_extension_value_is_an_array_or_malformed(code, kind, shape, values):
    try:
        value = codec.unpack(msgpack.packb(msgpack.ExtType(code, kind + shape + values)), typed_arrays=True)
    except codec.Malformed:
        return
    assert value.dtype.kind in "biuf"


def test_a_retransmission_holds_two_messages_of_the_raised_limit():
    wire = codec.WireFormat(8 << 20, size_setting="the_key")
    prefix = codec.Prefix("r", "a", 0, wire=wire)
    room = wire.size_limit - len(codec.encode(prefix, 0, 0, "k", bytes(65536))) + 65536
    largest = codec.encode(prefix, 0, 0, "k", bytes(room))
    bundle = codec.encode_retransmission(True, [largest, largest])
    assert [len(message.raw) for message in codec.decode_all(bundle, wire)[0]] == [8 << 20] * 2
    with pytest.raises(codec.Malformed, match="exceed"):
        codec.decode_all(bundle)
    with pytest.raises(ValueError, match="set the_key = 9 or more"):
        codec.encode(prefix, 0, 0, "k", bytes(room + 1))


@pytest.mark.parametrize(
    "array",
    [np.arange(3.0), np.empty(0), np.array(2.0), np.ones((2, 3)), np.arange(3, dtype="f4"), np.int8(1)],
    ids=repr,
)
def test_the_fast_decoder_of_checked_bodies_gives_what_the_full_one_does(array):
    wire = codec.WireFormat(typed_arrays=True)
    payload = codec.encode(codec.Prefix("run", "a", 0, wire=wire), 0, 0, "kind", [array])
    (fast,), (full,) = codec.decode_checked(payload).body, codec.decode(payload, wire).body
    assert (type(fast), fast.dtype, fast.shape, fast.flags) == (
        type(full),
        full.dtype,
        full.shape,
        full.flags,
    )
    assert fast.tobytes() == array.tobytes()
