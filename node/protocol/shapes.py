"""What a neighbour's word must look like, declared once.

>>> quote = row(ID, real(0.0))
>>> many(quote)((("a01", 2.5), ("a02", 0.0))), quote(("a01", 2))
(True, False)

A shape answers for any value and never raises, so what has passed one may be compared, hashed and indexed.
Types are exact: True is no integer and 2 no float. A shape is also an ``accepts``, to which all senders are
alike. msgspec would take 2 for a float, and protocols read the word itself, not a converted copy.
"""

from __future__ import annotations

import sys
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable


class Shape(Protocol):
    """Whether a value has it."""

    def __call__(self, value: Any, src: str = "", /) -> bool: ...


def exactly(kind: type) -> Shape:
    """Any value of this type."""
    return lambda value, src="": type(value) is kind


def real(low: float = -sys.float_info.max, high: float = sys.float_info.max) -> Shape:
    """A float; both ends are included, here and below."""
    return lambda value, src="": type(value) is float and low <= value <= high


def integer(low: int, high: int) -> Shape:
    """An int."""
    return lambda value, src="": type(value) is int and low <= value <= high


def text(shortest: int, longest: int) -> Shape:
    """A str of so many characters."""
    return lambda value, src="": type(value) is str and shortest <= len(value) <= longest


def optional(shape: Callable[[Any], bool]) -> Shape:
    """That, or None."""
    return lambda value, src="": value is None or shape(value)


def row(*shapes: Callable[[Any], bool]) -> Shape:
    """A tuple with one piece for each of these."""
    count, numbered = len(shapes), tuple(enumerate(shapes))

    def fits(value: Any, src: str = "") -> bool:
        if type(value) is not tuple or len(value) != count:
            return False
        for k, shape in numbered:  # noqa: SIM110  # a generator is slower, and every message comes by here
            if not shape(value[k]):
                return False
        return True

    return fits


def many(shape: Callable[[Any], bool], least: int = 0, most: int = sys.maxsize) -> Shape:
    """A tuple of so many pieces, all of one shape."""

    def fits(value: Any, src: str = "") -> bool:
        if type(value) is not tuple or not least <= len(value) <= most:
            return False
        for piece in value:  # noqa: SIM110  # as in ``row``
            if not shape(piece):
                return False
        return True

    return fits


@lru_cache(maxsize=64)  # all agents of a process share it
def reals(count: int) -> Shape:
    """A tuple of so many floats."""
    return many(REAL, count, count)


FLAG, TEXT, REAL = exactly(bool), exactly(str), exactly(float)
AMOUNT = real(0.0)
POSITIVE = real(5e-324)
COUNT = integer(0, 2**31 - 1)
ID = text(1, 64)
IDS = many(ID)
