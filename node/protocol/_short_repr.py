"""Abbreviate a user's value for an error message."""

import reprlib
from typing import override

# Python refuses to print an integer beyond a limit, which a user can lower to 640 digits.
_MAX_PRINTED_BITS = 2000


class ShortRepr(reprlib.Repr):
    """A ``reprlib.Repr`` that also takes integers of any size."""

    @override
    def repr_int(self, x: int, level: int) -> str:
        """Return the first and last digits, or the size of a huge integer."""
        if x.bit_length() > _MAX_PRINTED_BITS:
            return f"<an integer of {x.bit_length():,} bits>"
        return super().repr_int(x, level)
