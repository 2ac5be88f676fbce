"""Read one measurement of a long run in full, and thin its curves without hiding their swings.

A long run is opened as a sample of its rounds. That is enough to choose the panels, but a sample of a cycle
has beats that the cycle lacks.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import pairwise
from typing import TYPE_CHECKING

import numpy as np

from vicinal._show.figures.plotted_run import ForwardFilledRecord
from vicinal.interface._run_data.record import Record, concatenate_records, select_rows

if TYPE_CHECKING:
    from vicinal._show.figures.plotted_run import PlottedRun
    from vicinal.interface._run_data.record import Integers, Vector

MAX_DRAWN_VALUES = 1_000_000  # of one panel; drawing that many takes about a second
# Thinned curves have this many intervals: more than a panel has pixels, or fewer if there are many lines.
_MIN_INTERVALS, _MAX_INTERVALS = 200, 2000


@dataclass(frozen=True, slots=True)
class Thinning:
    """What a curve leaves out.

    Attributes:
        gaps_from: the round from which it has only a sample, so that nothing is known between its points.
        has_ranges: whether it has only the lowest and the highest value of each interval.
    """

    gaps_from: int | None = None
    has_ranges: bool = False

    def list_notes(self) -> Iterator[str]:
        """Yield the sentences that stand below the horizontal axis."""
        if self.has_ranges:
            yield "thinned: each line covers the range of the values that it leaves out"
        if self.gaps_from is not None:
            yield f"thinned from round {self.gaps_from:,} on: changes between the kept points are not shown"


def find_gaps(rounds: Integers, thinned_from: int | None) -> Thinning:
    """Return the thinning of a curve in a record that may be thinned. Such a record keeps some in full."""
    if thinned_from is None:
        return Thinning()
    gaps, is_later = np.diff(rounds), rounds[1:] > thinned_from
    is_sparser = gaps[is_later].max(initial=0) > gaps[~is_later].max(initial=0)
    return Thinning(thinned_from if is_sparser else None)


def has_more_on_disk(run: PlottedRun) -> bool:
    """Return whether the run's record is a sample of files that can be read in the order of their rounds."""
    epochs = {component.epoch for component in run.result.components if component.stranded is None}
    return run.record._read_pieces is not None and len(epochs) <= 1


def read_whole_curves(
    run: PlottedRun, name: str, last_round: int, tabulate: Callable[[Record], tuple[Integers, Vector]]
) -> tuple[Integers, Vector, Thinning]:
    """Return curves from all stored rounds up to ``last_round``, thinned only if they have too many values.

    Args:
        name: the measurement to read.
        tabulate: maps a piece of it to its rounds, and the values with shape (rounds, lines).
    """
    tables: list[tuple[Integers, Vector]] = []
    size, done, has_ranges, thinned_from = 0, -np.inf, False, None
    for piece in _scan_measurement(run.record, name, last_round):
        rounds, values = tabulate(piece)
        is_new = rounds > done
        tables.append((rounds[is_new], values[is_new]))
        done, thinned_from = int(piece.round.max()), piece.thinned_from or thinned_from
        size += tables[-1][1].size
        if size > MAX_DRAWN_VALUES:
            intervals = np.clip(MAX_DRAWN_VALUES // (2 * values.shape[1]), _MIN_INTERVALS, _MAX_INTERVALS)
            tables = [_keep_ranges(*_join_tables(tables), width=last_round // intervals + 1)]
            has_ranges = True
    rounds, values = _join_tables(tables)
    return rounds, values, Thinning(find_gaps(rounds, thinned_from).gaps_from, has_ranges)


def _join_tables(tables: list[tuple[Integers, Vector]]) -> tuple[Integers, Vector]:
    return np.concatenate([rounds for rounds, _ in tables]), np.concatenate([values for _, values in tables])


def _scan_measurement(record: Record, name: str, last_round: int) -> Iterator[Record]:
    """Yield the rows of one measurement in the last epoch, piece by piece.

    If the record is forward-filled, so are the pieces. Each then begins with the latest of the earlier rows.
    """
    is_wanted = np.array([other == name or other.startswith(f"{name}.") for other in record.names])
    epoch, latest = record.epoch.max(), Record()
    for piece in record._scan():
        rows = select_rows(
            piece, is_wanted[piece.name] & (piece.epoch == epoch) & (piece.round <= last_round)
        )
        if not len(rows):
            continue
        if isinstance(record, ForwardFilledRecord):
            rows = ForwardFilledRecord.of(concatenate_records([latest, rows]), record.departed)
            _, from_end = np.unique((rows.agent * len(rows.names) + rows.name)[::-1], return_index=True)
            latest = select_rows(rows, len(rows) - 1 - from_end)
        yield rows


def _keep_ranges(rounds: Integers, values: Vector, width: int) -> tuple[Integers, Vector]:
    """Reduce each line to its first and last value, and its extremes in each interval of ``width`` rounds.

    The extremes stand at the ends of their interval, so a line that only rises or falls keeps true points.
    """
    starts = np.flatnonzero(np.append(True, np.diff(rounds // width) != 0))
    ends = np.append(starts[1:], rounds.size) - 1
    low, high = np.fmin.reduceat(values, starts), np.fmax.reduceat(values, starts)
    falls = values[starts] > values[ends]
    rows = np.concatenate([[0], np.column_stack([starts, ends]).ravel(), [rounds.size - 1]])
    kept = values[rows]
    kept[1:-1:2] = np.where(falls, high, low)
    kept[2:-1:2] = np.where(falls, low, high)
    return rounds[rows], kept


def select_extremes(y: Vector, edges: Integers) -> Integers:
    """Return the indices of a curve's ends, and of its extremes between each two ``edges``."""
    intervals = pairwise(np.unique([0, *edges, y.size]))
    extremes = [start + pick(y[start:stop]) for start, stop in intervals for pick in (np.argmin, np.argmax)]
    return np.unique([0, *extremes, y.size - 1])
