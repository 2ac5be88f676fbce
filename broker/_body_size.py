"""Measure the encoding of a message's body without copying its large arrays, or without encoding at all."""

from functools import lru_cache
from typing import Any

import numpy as np

from vicinal.broker import _arrays, codec

# From this length on, MessagePack writes an extension value as "ext 32", whose header has six bytes.
LARGE_ARRAY_BYTES = 1 << 16
_EXT_32_HEADER_BYTES = 6
_NIL_BYTES = 1
FLOAT_BYTES = 9
# MessagePack's header of a tuple or a dict with up to so many items is one byte.
SHORT_ITEMS = 15
_FIXED_EXT_SIZES = (1, 2, 4, 8, 16)  # the header of an extension value of such a size has two bytes
# Arrays are looked for in containers of up to this many items. Visiting long lists of numbers would be slow.
_MAX_VISITED_ITEMS = 256
_MAX_VISITED_DEPTH = 3


def measure_body(body: object, wire: codec.WireFormat) -> int:
    """Return the length of ``codec.encode_body(body, wire)``, and raise what that raises."""
    removed_bytes = 0

    def remove_large_arrays(value: Any, depth: int) -> Any:
        nonlocal removed_bytes
        if type(value) is np.ndarray and value.nbytes >= LARGE_ARRAY_BYTES:
            size = _arrays.measure_packed(value, typed=wire.typed_arrays)
            if size is None or not codec.is_all_finite(value):
                return value  # the encoder explains why it refuses the array
            removed_bytes += _EXT_32_HEADER_BYTES + size - _NIL_BYTES
            return None
        if type(value) not in (tuple, list, dict) or len(value) > _MAX_VISITED_ITEMS or not depth:
            return value
        if type(value) is dict:
            return {key: remove_large_arrays(item, depth - 1) for key, item in value.items()}
        return [remove_large_arrays(item, depth - 1) for item in value]

    remainder = remove_large_arrays(body, _MAX_VISITED_DEPTH)
    return len(codec.encode_body(remainder, wire)) + removed_bytes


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
    size = _arrays.measure_packed(np.empty(shape, dtype), typed=True)
    assert size is not None
    if size in _FIXED_EXT_SIZES:
        return size + 2
    return size + (3 if size < 1 << 8 else 4 if size < LARGE_ARRAY_BYTES else _EXT_32_HEADER_BYTES)
