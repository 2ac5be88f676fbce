"""The sizes that lockstep computes without encoding are those of the codec."""

from typing import NamedTuple

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st
from hypothesis.extra.numpy import array_shapes, arrays

from tests.interface.drawn_functions import describe, spoil
from vicinal._functions.body_packer import BodyPacker
from vicinal.broker import codec
from vicinal.broker._body_size import (
    measure_array,
    measure_header,
    measure_integer,
    measure_vector,
)
from vicinal.node._values.decoder import decode_body
from vicinal.node._values.tags import measure_tags


class Route(NamedTuple):
    length: float
    via: str


WIRE = codec.FunctionFormat(typed_arrays=True)
inspect_body = BodyPacker(WIRE).inspect
FLOATS = st.floats(-1e27, 1e27)
FLOAT32S = st.floats(-(2.0**38), 2.0**38, width=32)
SHAPES = array_shapes(min_dims=0, max_dims=5, min_side=0, max_side=2)
PARTS = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(-(2**70), 2**70),
    st.dates() | st.binary() | st.builds(Route, FLOATS, st.text()),
    st.sets(st.integers() | st.sampled_from(["a", "vicinal:keys"])),
    st.lists(FLOATS | st.integers(), min_size=14, max_size=18),
    st.lists(st.tuples(st.integers(), FLOATS), min_size=14, max_size=18),
    FLOATS,
    FLOATS.map(np.float64),
    st.text("abé", max_size=40) | st.just("vicinal:list"),
    st.lists(FLOATS, max_size=4).map(np.array),
    FLOAT32S.map(np.float32),
    arrays(np.int16, SHAPES),
    arrays(np.float64, SHAPES, elements=FLOATS).map(np.transpose),
    arrays(np.float32, SHAPES, elements=FLOAT32S).map(np.transpose),
)
KEYS = st.text("abc", max_size=40)


def contain(items):
    lists = st.lists(items, max_size=15)
    return (
        lists | lists.map(tuple) | st.dictionaries(KEYS, items) | st.dictionaries(KEYS | st.integers(), items)
    )


def measure(body):
    return len(codec.encode_body(body, WIRE))


def test_sizes_are_right_on_both_sides_of_each_change_of_header():
    integers = [sign * 2**bits + step for sign in (1, -1) for bits in range(65) for step in (-1, 0, 1)]
    for value in integers:
        assert measure_integer(value) == measure(value), value
    for length in (0, 31, 32, 255, 256, 65_535, 65_536):
        assert inspect_body(("x" * length,))[1] == measure(("x" * length,))
    for length in (0, 1, 2, 3, 31, 32, 61, 62, 8191, 8192, 16_381, 16_382):
        for array in (np.zeros(length), np.zeros(length, np.float32)):
            assert measure_array(array.shape, array.dtype) == measure(array)
        assert measure_vector(length) == measure(np.zeros(length))
    for items in (0, 15, 16, 65_535, 65_536):
        assert measure_header(items) + items == measure((None,) * items)


@given(PARTS | contain(PARTS | contain(PARTS)))
def test_an_ordinary_body_has_the_size_and_the_types_that_the_codec_gives(body):
    encoded, size, opener = inspect_body(body)
    payload = codec.encode_body(encoded, WIRE)
    assert size == len(payload) - measure_tags(encoded)
    expected = describe(decode_body(codec.unpack(payload, typed_arrays=True)))
    open_copy = opener or (lambda shared: shared)
    spoil(body)
    spoil(open_copy(encoded))
    assert describe(open_copy(encoded)) == expected


@pytest.mark.parametrize("entry", [np.nan, np.inf, -np.inf, 1.1e12, -1.1e12])
def test_a_float32_that_may_be_a_sign_of_divergence_is_unusual(entry):
    assert inspect_body(np.array([1, entry], np.float32)) is None
    assert inspect_body(np.float32(entry)) is None


def test_a_list_that_contains_itself_is_unusual():
    body = []
    body += [body] * 10
    assert inspect_body(body) is None
