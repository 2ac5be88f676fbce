"""Watch the floats that a user's function sends for weak signs of divergence.

``divergence.py`` fails a run on clear signs. Numbers that rise to a huge value some time before an infinity
may be intended, so they give only a notice.
"""

from collections.abc import Iterable
from math import inf
from typing import Any

import numpy as np

from vicinal._base.notice import Notice
from vicinal.broker._arrays import FLOAT64
from vicinal.node._values.divergence import HUGE_FLOAT

# Smaller floats are not tracked. The limit is so low that even a number which is cubed in each round is sent
# twice between it and infinity.
ORDINARY_LIMIT = 2.0**97
# The same limit for each size of float, in bytes. The short ones are just below ``divergence._HUGE``.
_LIMITS = {8: ORDINARY_LIMIT, 4: 2.0**39, 2: 2.0**7}
_SMALL_ARRAY_SIZE = 1000  # up to about this size, reading bytes is faster than calling NumPy


def _mark_large_exponents(size: int) -> bytes:
    """Return a table for ``bytes.translate`` that maps a float's last byte to 1 if it is beyond the limit.

    That byte holds the sign and the top bits of the exponent.
    """
    at_limit = np.array(_LIMITS[size], f"<f{size}").tobytes()[-1]
    return bytes(byte & 0x7F >= at_limit for byte in range(256))


_MARKS = {size: _mark_large_exponents(size) for size in _LIMITS}


def describe_divergence(peak: float | None = None, agent: str = "an agent") -> Notice:
    """Return the notice about an infinity after a ``peak``, or about results that are all infinite."""
    if peak is None:
        sign = "every number that the agents returned is infinite, although no message held infinity"
    else:
        sign = f"the numbers of {agent} rose to {peak:.3g} before infinity"
    text = f"{sign}, so the algorithm may have diverged; record its state to see where it grows"
    return Notice("divergence", text)


def is_ordinary(numbers: Any) -> bool:
    """Return whether all entries of a little-endian array or a NumPy scalar are small, and none is NaN."""
    if numbers.dtype is FLOAT64 and numbers.size <= _SMALL_ARRAY_SIZE:
        return 1 not in numbers.tobytes()[7::8].translate(_MARKS[8])
    if numbers.dtype.kind != "f":
        return True
    size = numbers.itemsize
    if numbers.size <= _SMALL_ARRAY_SIZE:
        return 1 not in numbers.tobytes()[size - 1 :: size].translate(_MARKS[size])
    return bool(numbers.min() > -_LIMITS[size] and numbers.max() < _LIMITS[size])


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
        self._rises = 0

    def add_message(self, large_parts: Iterable[Any]) -> None:
        """Take in the large floats and arrays of a message, and count a rise if one is the largest yet."""
        largest = self._largest
        for part in large_parts:
            if isinstance(part, float):
                if largest < abs(part) < inf:
                    largest = float(abs(part))
            elif part.dtype is FLOAT64:  # no other type can be huge
                largest = float(np.abs(part[np.isfinite(part)]).max(initial=largest))
        if largest > self._largest:
            self._largest = largest
            self._rises += 1

    def note_infinity(self) -> None:
        """Set ``peak`` if the numbers had risen to a huge value. A constant such as 1e300 does not count."""
        if self._rises > 1 and self._largest > HUGE_FLOAT:
            self.peak = self._largest
