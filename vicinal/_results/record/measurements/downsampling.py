"""Downsample (thin) the recorded measurements of a long run.

Each epoch is kept whole until it has both ``FULL_ROUNDS`` recorded rounds and ``FULL_VALUES`` values. Later
rounds are grouped into intervals whose length is 2 % of the round number. Each series (one measurement of one
agent) keeps its first value in every interval and its last ``KEPT_FINAL_VALUES`` values. A run that is ten
times as long therefore adds about 120 rounds. The rule depends only on the rows, so every execution mode
gives the same record, and thinning twice changes nothing.

A world's single numbers are kept in every round, because a plant's cycles do not settle as an error does.
"""

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import replace
from functools import cache
from itertools import pairwise

import numpy as np

from vicinal._base.notice import Notice
from vicinal.interface._run_data.record import Integers, Record, concatenate_records, select_rows, sort_rows
from vicinal.node.protocol._rules.world import WORLD, WORLD_PREFIX

# An epoch is kept whole for at least this many recorded rounds.
FULL_ROUNDS = 256
# An epoch is kept whole for at least this many values.
FULL_VALUES = 200_000
# Downsampling keeps this many values at the end of each time series. An agent may record two more steps after
# the step that holds its outcome, so three values are needed to preserve the outcome.
KEPT_FINAL_VALUES = 3
# A world that records more single numbers than this in a round is thinned like an agent, to bound the size.
_MAX_WORLD_NUMBERS = 32


def needs_downsampling(rounds: int, values: int) -> bool:
    """Return whether a run with this many recorded rounds and values is long enough to be downsampled."""
    return rounds >= FULL_ROUNDS and values >= FULL_VALUES


def next_interval_start(round_: int) -> int:
    """Return the first round after ``round_`` at which a downsampling interval starts."""
    starts = _interval_starts()
    return int(starts[starts.searchsorted(round_, "right")])


def downsample(pieces: Iterable[Record]) -> Record:
    """Downsample a run's measurements. Each piece of the input must be sorted and non-empty, and no round
    may be split across pieces.
    """
    downsampler = Downsampler()
    for piece in pieces:
        downsampler.add(piece)
    return downsampler.finish()


def downsampling_notice(first_round: int) -> str:
    """Return a message telling the user that the measurements are downsampled from ``first_round`` on."""
    return Notice(
        "sampled-record",
        f"the record is thinned: from round {first_round:,} on, it keeps rounds about 2 % apart and the last "
        "ones; set record.every = 1 to keep all",
    )


class Downsampler:
    """Does the work of ``downsample`` for pieces that arrive one by one."""

    def __init__(self) -> None:
        self._epochs: dict[int, _EpochDownsampler] = defaultdict(_EpochDownsampler)

    def add(self, piece: Record) -> None:
        """Downsample the next piece."""
        for start, stop in pairwise([*_run_starts(piece.epoch).tolist(), len(piece)]):
            self._epochs[int(piece.epoch[start])].add(select_rows(piece, slice(start, stop)))

    def finish(self) -> Record:
        """Return the kept rows."""
        return concatenate_records([kept for epoch in self._epochs.values() for kept in epoch.finish()])


class _EpochDownsampler:
    """A downsampler for the measurements of one attempt at the computation (epoch)."""

    def __init__(self) -> None:
        self._head: list[Record] = []  # the rows from before downsampling starts
        # Each time series keeps its first value in every downsampling interval.
        self._firsts: list[Record] = []
        self._tail = Record()  # the latest values of each time series
        self._rounds = self._values = 0

    def add(self, piece: Record) -> None:
        """Downsample the next piece of measurements, which must be sorted by round."""
        starts = _run_starts(piece.round)
        full_rounds = max(FULL_ROUNDS - self._rounds, int(starts.searchsorted(FULL_VALUES - self._values)))
        self._rounds += len(starts)
        self._values += len(piece)
        if full_rounds >= len(starts):
            self._head.append(piece)
            return
        if full_rounds:
            self._head.append(select_rows(piece, slice(starts[full_rounds])))
        rest = _drop_inner_rounds(select_rows(piece, slice(starts[full_rounds], None)))
        rows = concatenate_records([self._tail, rest])
        series = rows.agent * len(rows.names) + rows.name
        # Use the smallest integer type that fits, because NumPy sorts integers of up to 16 bits in linear
        # time.
        order = series.astype(np.min_scalar_type(series.max())).argsort(kind="stable")
        series, interval = series[order], _interval_starts().searchsorted(rows.round, "right")[order]
        first, last = np.ones((2, len(rows)), bool)
        first[order[1:]] = (series[1:] != series[:-1]) | (interval[1:] != interval[:-1])
        first[_find_world_numbers(rows)] = True
        first[: len(self._tail)] = False
        last[order[:-KEPT_FINAL_VALUES]] = series[KEPT_FINAL_VALUES:] != series[:-KEPT_FINAL_VALUES]
        self._firsts.append(select_rows(rows, first))
        self._tail = select_rows(rows, last)

    def finish(self) -> list[Record]:
        """Return the kept rows as sorted pieces."""
        rest = sort_rows(concatenate_records([*self._firsts, self._tail]))
        if rest.thinned_from is not None or sum(map(len, self._head)) + len(rest) < self._values:
            rest = replace(rest, thinned_from=int(rest.round[0]))
        return [*self._head, rest]


def _drop_inner_rounds(piece: Record) -> Record:
    """If all rounds of a sorted piece have the same series, drop the rounds of which no row is kept. That is
    much faster than to find the first and last values of each series.
    """
    width = int(piece.round.searchsorted(piece.round[0], "right"))
    if len(piece) % width or WORLD in piece.agents:
        return piece
    rounds, agents, names = (column.reshape(-1, width) for column in (piece.round, piece.agent, piece.name))
    if (rounds[:, 0] != rounds[:, -1]).any() or (agents != agents[0]).any() or (names != names[0]).any():
        return piece
    is_kept = np.zeros(len(rounds), bool)
    is_kept[_run_starts(_interval_starts().searchsorted(rounds[:, 0], "right"))] = True
    is_kept[-KEPT_FINAL_VALUES:] = True
    return select_rows(piece, np.flatnonzero(is_kept.repeat(width)))


def _find_world_numbers(record: Record) -> Integers:
    """Return the rows of a world's single numbers, as opposed to the entries of its arrays."""
    if WORLD not in record.agents:
        return np.empty(0, np.int64)
    is_single = [x.startswith(WORLD_PREFIX) and not x.rpartition(".")[2].isdecimal() for x in record.names]
    rows = np.flatnonzero(np.array(is_single)[record.name])
    _, positions, counts = np.unique(record.round[rows], return_inverse=True, return_counts=True)
    return rows[counts[positions] <= _MAX_WORLD_NUMBERS]


def _run_starts(values: Integers) -> Integers:
    """Return the index at which each run of equal values starts."""
    return np.flatnonzero(np.append(True, values[1:] != values[:-1]))


@cache
def _interval_starts() -> Integers:
    starts = [0]
    while starts[-1] < 2**53:  # 2**53 is the largest valid round number
        starts.append(starts[-1] + max(1, starts[-1] // 50))
    return np.array(starts, np.int64)
