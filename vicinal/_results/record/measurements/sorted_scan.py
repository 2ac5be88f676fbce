"""Read a run's measurements from Parquet files in sorted pieces, without holding them all in memory.

Files hold rows in order of arrival, so their rounds may overlap. A first pass notes which rounds each row
group holds. The rounds are then divided into windows with about equally many rows, and each window is read
from the row groups that overlap it.
"""

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache, partial
from itertools import pairwise
from typing import TYPE_CHECKING

import numpy as np

from vicinal._results.record.measurements.arrow import open_parquet_file, read_row_group
from vicinal.interface._run_data.record import Record, concatenate_records, select_rows, sort_rows

if TYPE_CHECKING:
    from pathlib import Path

    import pyarrow as pa
    from numpy.typing import NDArray

    # Files that are open already, and so stay readable after the recorder has joined and removed them.
    HeldFiles = Mapping[Path, pa.NativeFile]

# A point in a run: (epoch, round).
type EpochRound = tuple[int, int]
# The number of quantiles that describe how a row group's rows are distributed over the rounds.
_QUANTILES = 8


def count_rows(files: Sequence[Path], held: HeldFiles | None = None) -> int:
    """Return the number of rows in the valid files, from their metadata alone."""
    rows = 0
    for path in files:
        with contextlib.suppress(OSError, ValueError), open_parquet_file(path, held) as file:
            rows += file.metadata.num_rows
    return rows


def read_all_rows(files: Sequence[Path], unreadable: list[str], held: HeldFiles | None) -> Record:
    """Read all rows in file order. Skip invalid files and append their paths to ``unreadable``."""
    groups: list[Record] = []
    for path in files:
        try:
            with open_parquet_file(path, held) as file:
                groups += [read_row_group(file, k) for k in range(file.num_row_groups)]
        except OSError, ValueError:
            unreadable.append(str(path))
    return concatenate_records(groups)


@dataclass(frozen=True, slots=True)
class _RowGroup:
    """The location and size of a Parquet row group. ``quantiles`` summarises how its rows are distributed
    over (epoch, round) pairs.
    """

    path: Path
    number: int
    rows: int
    quantiles: list[EpochRound]


class SortedScan:
    """An iterable that reads a run's measurements in sorted pieces and removes duplicate rows. All rows of
    a round are in the same piece.

    Args:
        files: the record's files, oldest first. Of duplicate rows, the newest is kept.
        rows: the approximate number of rows in a piece.
        held: those of the files that are open already.
    Attributes:
        unreadable: the paths of invalid files, which are skipped.
    """

    def __init__(self, files: Sequence[Path], rows: int, held: HeldFiles | None = None) -> None:
        self.unreadable: list[str] = []
        self._rows = rows
        self._held = held
        self._groups: list[_RowGroup] = []
        self._whole: Record | None = None
        if count_rows(files, held) <= 2 * rows:
            self._whole = sort_rows(read_all_rows(files, self.unreadable, held))
            return
        for path in files:
            try:
                self._groups += list(_describe_groups(path, held))
            except OSError, ValueError:
                self.unreadable.append(str(path))

    def __iter__(self) -> Iterator[Record]:
        if self._whole is not None:
            yield from filter(len, [self._whole])
        open_cached = lru_cache(1)(partial(open_parquet_file, held=self._held))
        # A row group that reaches into the next piece is usually the first that this piece needs.
        read_cached = lru_cache(1)(read_row_group)
        for start, stop in pairwise(self._piece_boundaries()):
            pieces = []
            for group in self._groups:
                first, last = group.quantiles[0], group.quantiles[-1]
                if first < stop and start <= last:
                    piece = read_cached(open_cached(group.path), group.number)
                    if first < start or last >= stop:
                        piece = select_rows(piece, _rows_before(piece, stop) & ~_rows_before(piece, start))
                    pieces.append(piece)
            yield sort_rows(concatenate_records(pieces))

    def _piece_boundaries(self) -> list[EpochRound]:
        """Divide the measurements into pieces. Return the (epoch, round) at which each piece starts, in
        ascending order, followed by the position just after the last row.
        """
        marks = sorted((at, group.rows / _QUANTILES) for group in self._groups for at in group.quantiles)
        if not marks:
            return []
        bounds, rows = [marks[0][0]], 0.0
        for position, weight in marks:
            if rows >= self._rows and position > bounds[-1]:
                bounds.append(position)
                rows = 0.0
            rows += weight
        epoch, round_ = marks[-1][0]
        return [*bounds, (epoch, round_ + 1)]


def _describe_groups(path: Path, held: HeldFiles | None) -> Iterator[_RowGroup]:
    with open_parquet_file(path, held) as file:
        for number in range(file.num_row_groups):
            # Decode all columns, so that a damaged file is detected before any of its rows is used.
            if rows := len(group := read_row_group(file, number)):
                at = np.lexsort((group.round, group.epoch))[np.linspace(0, rows - 1, _QUANTILES, dtype=int)]
                quantiles = zip(group.epoch[at].tolist(), group.round[at].tolist(), strict=True)
                yield _RowGroup(path, number, rows, list(quantiles))


def _rows_before(record: Record, position: EpochRound) -> NDArray[np.bool_]:
    epoch, round_ = position
    return np.where(record.epoch == epoch, record.round < round_, record.epoch < epoch)
