"""Recognise the bodies that need neither the packer nor the codec in lockstep.

An *ordinary* body is a scalar, a float64 vector or a short tuple of those, whose numbers are far from
diverging. The packer would leave it alone, the codec would accept it, and its size can be computed.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from numpy import float64, ndarray

from vicinal.broker._body_size import (
    FLOAT_BYTES,
    SHORT_TUPLE_HEADER_BYTES,
    SHORT_TUPLE_ITEMS,
    measure_ascii,
    measure_integer,
    measure_vector,
)
from vicinal.broker.codec import SIZE_LIMIT
from vicinal.node._user_code.sent_floats import ORDINARY_LIMIT, is_ordinary_array

Opener = Callable[[Any], Any]  # returns a receiver's own copy of a body
# A body as it arrives, its encoded size, and its opener unless all receivers can share it.
Inspected = tuple[Any, int, Opener | None]
# A broadcast and a direct message of this size fit into one message, whatever its header and the run's limit.
_MAX_BYTES = SIZE_LIMIT // 4
_TAG_PREFIX = "vicinal:"


def inspect_body(body: Any) -> Inspected | None:
    """Return how an ordinary body arrives, in a form that its sender cannot change, or None for any other."""
    kind = type(body)
    if kind is float or kind is float64:
        return (float(body), FLOAT_BYTES, None) if abs(body) < ORDINARY_LIMIT else None
    if kind is tuple:
        return _inspect_tuple(body)
    size = _measure_part(body)
    if size is None or size > _MAX_BYTES:
        return None
    return (body.copy(), size, ndarray.copy) if kind is ndarray else (body, size, None)


def _inspect_tuple(body: tuple[Any, ...]) -> Inspected | None:
    if len(body) > SHORT_TUPLE_ITEMS:
        return None
    size = SHORT_TUPLE_HEADER_BYTES
    has_vector = has_numpy_float = False
    for part in body:
        kind = type(part)
        if kind is float and abs(part) < ORDINARY_LIMIT:
            size += FLOAT_BYTES
        elif kind is float64 and abs(part) < ORDINARY_LIMIT:
            size += FLOAT_BYTES
            has_numpy_float = True
        elif (part_size := _measure_part(part)) is not None:
            size += part_size
            has_vector |= kind is ndarray
        else:
            return None
    if size > _MAX_BYTES:
        return None
    if has_numpy_float:
        body = tuple([float(part) if type(part) is float64 else part for part in body])
    return (_copy_vectors(body), size, _copy_vectors) if has_vector else (body, size, None)


def _measure_part(part: Any) -> int | None:
    """Return the encoded size of an ordinary vector, or of an ordinary scalar other than a float."""
    kind = type(part)
    if kind is ndarray:
        return measure_vector(len(part)) if part.ndim == 1 and is_ordinary_array(part) else None
    if kind is int:
        return measure_integer(part) if -(2**63) <= part < 2**64 else None
    if kind is str:
        return measure_ascii(len(part)) if part.isascii() and not part.startswith(_TAG_PREFIX) else None
    return 1 if part is None or kind is bool else None


def _copy_vectors(body: tuple[Any, ...]) -> tuple[Any, ...]:
    return tuple([part.copy() if type(part) is ndarray else part for part in body])
