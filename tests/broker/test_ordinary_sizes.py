"""The sizes that lockstep computes without encoding are those of the codec."""

import copy

import numpy as np
from hypothesis import given
from hypothesis import strategies as st

from tests.interface.drawn_functions import describe
from vicinal._functions.ordinary_bodies import inspect_body
from vicinal.broker import codec
from vicinal.broker._body_size import measure_ascii, measure_integer, measure_vector

WIRE = codec.NativeFormat(typed_arrays=True)
FLOATS = st.floats(-1e29, 1e29)
PARTS = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(-(2**63), 2**64 - 1),
    FLOATS,
    FLOATS.map(np.float64),
    st.text("abc", max_size=40),
    st.lists(FLOATS, max_size=4).map(np.array),
)


def measure(body):
    return len(codec.encode_body(body, WIRE))


def test_sizes_are_right_on_both_sides_of_each_change_of_header():
    integers = [sign * 2**bits + step for sign in (1, -1) for bits in range(65) for step in (-1, 0, 1)]
    for value in integers:
        if -(2**63) <= value < 2**64:
            assert measure_integer(value) == measure(value), value
    for length in (0, 31, 32, 255, 256, 65_535, 65_536):
        assert measure_ascii(length) == measure("x" * length)
    for length in (0, 1, 31, 32, 8191, 8192):
        assert measure_vector(length) == measure(np.zeros(length))


@given(PARTS | st.lists(PARTS, max_size=15).map(tuple))
def test_an_ordinary_body_has_the_size_and_the_types_that_the_codec_gives(body):
    arriving, size, _ = inspect_body(body)
    decoded = codec.unpack(codec.encode_body(body, WIRE), typed_arrays=True)
    assert size == measure(body)
    # The codec's arrays are read-only until a receiver copies them.
    assert describe(arriving) == describe(copy.deepcopy(decoded))
