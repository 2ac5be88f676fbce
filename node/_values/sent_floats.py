"""Watch the floats that a user's function sends for signs of divergence which deserve only a notice."""

import re
from collections.abc import Iterable
from math import inf
from typing import Any

import numpy as np

from vicinal._base.notice import Notice
from vicinal.broker import codec
from vicinal.broker._arrays import FLOAT64
from vicinal.node._values.divergence import HUGE_FLOAT, has_infinity

# Smaller floats need no attention. Even a number that is cubed in each round shows twice above this limit.
ORDINARY_LIMIT = 2.0**97
# The last byte of a float64 has its sign and seven bits of its exponent, which are 0x46 at that limit.
_MARK_LARGE_EXPONENTS = bytes(byte & 0x7F >= 0x46 for byte in range(256))
_SMALL_ARRAY_SIZE = 1000  # up to about this size, reading those bytes is faster than calling NumPy
# How MessagePack begins a float beyond that limit. Other bytes may look alike, and in long messages many do.
_find_large_float = re.compile(rb"\xcb[\x46-\x7f\xc6-\xff]").search
_MAX_SEARCHED_BYTES = 1000


def describe_divergence(peak: float | None = None, agent: str = "an agent") -> Notice:
    """Return the notice for infinity after a ``peak``, or without one, for results that are all infinite."""
    if peak is None:
        sign = "every number that the agents returned is infinite, although no message held infinity"
    else:
        sign = f"the numbers of {agent} rose to {peak:.3g} before infinity"
    text = f"{sign}, so the algorithm may have diverged; record its state to see where it grows"
    return Notice("divergence", text)


def is_ordinary_array(array: Any) -> bool:
    """Return whether an array is of float64, and all its entries are within ``ORDINARY_LIMIT``."""
    if array.dtype is not FLOAT64:
        return False
    if array.size <= _SMALL_ARRAY_SIZE:
        return 1 not in array.tobytes()[7::8].translate(_MARK_LARGE_EXPONENTS)
    return bool(array.min() > -ORDINARY_LIMIT and array.max() < ORDINARY_LIMIT)


class SentFloats:
    """What one agent's messages have held.

    Attributes:
        has_infinity: whether any held infinity.
        peak: the huge value to which they had risen when the agent sent or returned infinity, or None.
    """

    def __init__(self) -> None:
        self.has_infinity = False
        self.peak: float | None = None
        self._largest = ORDINARY_LIMIT
        self._largest_before_message = ORDINARY_LIMIT
        self._rises = 0

    def add_scalars(self, scalars: Iterable[Any]) -> bool:
        """Take in some parts of a message, and return whether one is infinite."""
        is_infinite = False
        for x in scalars:
            if isinstance(x, float) and abs(x) > self._largest:
                if abs(x) == inf:
                    is_infinite = True
                else:
                    self._largest = float(abs(x))
        return is_infinite

    def add_part(self, part: Any) -> bool:
        """Take in a scalar or an array of a message, and return whether it holds infinity."""
        if isinstance(part, float):
            return self.add_scalars((part,))
        if isinstance(part, np.ndarray) and part.dtype is FLOAT64:  # no other type can be huge
            if is_ordinary_array(part):
                return False
            self._largest = float(np.abs(part[np.isfinite(part)]).max(initial=self._largest))
        return has_infinity(part)

    def add_encoded(self, payload: bytes) -> None:
        """Take in a whole message of an async agent, if it is short and seems to hold a large float."""
        if len(payload) > _MAX_SEARCHED_BYTES or not _find_large_float(payload):
            return
        parts = [codec.decode_checked_body(payload)]
        while parts:
            part = parts.pop()
            if isinstance(part, (tuple, dict)):
                parts += part.values() if isinstance(part, dict) else part
            elif isinstance(part, float):
                self.add_part(part)
        self.end_message()

    def end_message(self) -> None:
        """Count a rise if the message held a larger number than all before it."""
        if self._largest > self._largest_before_message:
            self._largest_before_message = self._largest
            self._rises += 1

    def note_infinity(self) -> None:
        """Keep the ``peak`` that infinity follows. A constant such as 1e300 rises only once, and is none."""
        if self._rises > 1 and self._largest > HUGE_FLOAT:
            self.peak = self._largest
