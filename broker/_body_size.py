"""Measure the encoding of a message's body without copying its large arrays."""

from __future__ import annotations

from typing import Any

import numpy as np

from vicinal.broker import _arrays, codec

# From this length on, MessagePack writes an extension value as "ext 32", whose header has six bytes.
LARGE_ARRAY_BYTES = 1 << 16
_EXT_32_HEADER_BYTES = 6
_NIL_BYTES = 1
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
