"""Compute the sizes of a body's parts in MessagePack, without encoding them."""

from functools import lru_cache
from typing import Any

import numpy as np

from vicinal.broker import _arrays, codec

# From this length on, MessagePack writes an extension value as "ext 32", whose header has six bytes.
_LARGE_ARRAY_BYTES = 1 << 16
_EXT_32_HEADER_BYTES = 6
FLOAT_BYTES = 9
# MessagePack's header of a tuple or a dict with up to so many items is one byte.
SHORT_ITEMS = 15
_FIXED_EXT_SIZES = (1, 2, 4, 8, 16)  # the header of an extension value of such a size has two bytes


def measure_integer(value: int) -> int:
    """Return the encoded size of an integer."""
    if -32 <= value < 1 << 7:
        return 1
    bits = value.bit_length() if value > 0 else (~value).bit_length() + 1
    if bits > 64:
        return len(codec.pack(value, typed_arrays=True))
    return 2 if bits <= 8 else 3 if bits <= 16 else 5 if bits <= 32 else 9


def measure_header(items: int) -> int:
    """Return the encoded size of a tuple or a dict with so many items, without the items."""
    return 1 if items <= SHORT_ITEMS else 3 if items < 1 << 16 else 5


@lru_cache(maxsize=256)
def measure_vector(length: int) -> int:
    """Do as ``measure_array`` for a float64 array with one axis, but faster."""
    return measure_array((length,), _arrays.FLOAT64)


@lru_cache(maxsize=256)  # most messages of a run share a few shapes
def measure_array(shape: tuple[int, ...], dtype: np.dtype[Any]) -> int:
    """Return the encoded size of an array that a format with ``typed_arrays`` can carry."""
    size = _arrays.measure_packed(np.empty(shape, dtype))
    if size in _FIXED_EXT_SIZES:
        return size + 2
    return size + (3 if size < 1 << 8 else 4 if size < _LARGE_ARRAY_BYTES else _EXT_32_HEADER_BYTES)
