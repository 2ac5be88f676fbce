"""Compact storage for the totals of a vote, which every voter keeps until the last round."""

import struct
from collections.abc import Iterable, Sequence
from typing import Any

from vicinal.mechanisms.apex._protocol.fixed_point import FixedPointRow


class PackedRows(Sequence[FixedPointRow]):
    """A growing list of rows of non-negative integers. Each integer takes 8 bytes, compared with 40 bytes
    in a tuple.
    """

    def __init__(self) -> None:
        self._rows: list[bytes] = []

    def __len__(self) -> int:
        return len(self._rows)

    def __getitem__(self, index: Any) -> Any:
        if isinstance(index, slice):
            return tuple(map(_unpack_row, self._rows[index]))
        return _unpack_row(self._rows[index])

    def append(self, row: FixedPointRow | bytes) -> None:
        """Add a row, given as integers or as packed bytes in the format that ``snapshot`` returns."""
        self._rows.append(row if isinstance(row, bytes) else struct.pack(f"<{len(row)}Q", *row))

    def extend(self, rows: Iterable[FixedPointRow | bytes]) -> None:
        """Add the rows of a snapshot. Snapshots written by version 0.1 hold tuples instead of bytes."""
        for row in rows:
            self.append(row)

    def snapshot(self) -> tuple[bytes, ...]:
        """Return each row as little-endian 64-bit integers, without copying the data."""
        return tuple(self._rows)


def _unpack_row(row: bytes) -> FixedPointRow:
    return struct.unpack(f"<{len(row) // 8}Q", row)
