"""Measurements as agents publish them: some rounds of one agent in a message."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

import numpy as np

from vicinal.broker.codec import COUNT_LIMIT, Malformed, finite, unpack
from vicinal.node.protocol.shapes import integer

if TYPE_CHECKING:
    from numpy.typing import NDArray

BATCH_VERSION = 2
# With this many names of the greatest length, a batch still fits a message.
MAX_COLUMNS = 8192
# A measurement's name: what an analysis tool takes for a column name without quoting.
_NAME = re.compile(r"[A-Za-z][A-Za-z0-9_.-]{0,63}\Z")
# Rounds travel as float64, which counts exactly up to here.
_MAX_ROUND = 2.0**53
_OURS = integer(BATCH_VERSION, BATCH_VERSION)


@dataclass(frozen=True, slots=True)
class Batch:
    """Some rounds' measurements of one agent.

    Attributes:
        agent: whose they are.
        columns: (c,) names of the measurements.
        rounds: (n,) round numbers, >= 0.
        times: (n,) Unix seconds.
        values: (n, c), finite.
        last: whether the agent announced that no batch follows.
        epoch: the computation that was measured.
        origin: the agent's life that counted the rows of this epoch from 0.
        floor: the rows before this one are on file, or will never come.
        first: number of the first row.
    """

    agent: str
    columns: tuple[str, ...]
    rounds: NDArray[np.int64]
    times: NDArray[np.float64]
    values: NDArray[np.float64]
    last: bool = False
    epoch: int = 0
    origin: int = 0
    floor: int = 0
    first: int = 0

    @property
    def rows(self) -> int:
        """How many rows of the record it makes."""
        return self.values.size

    @property
    def stream(self) -> tuple[int, int]:
        """Whose count ``first`` goes by."""
        return self.epoch, self.origin

    @property
    def end(self) -> int:
        """The number after that of its last row; that it is the last batch counts as a row."""
        return self.first + len(self.rounds) + self.last

    def since(self, row: int) -> Batch:
        """What it holds from this row on."""
        skip = max(row - self.first, 0)
        return replace(
            self,
            rounds=self.rounds[skip:],
            times=self.times[skip:],
            values=self.values[skip:],
            first=self.first + skip,
        )


def decode_batch(payload: bytes, agent: str) -> Batch:
    """Read one telemetry payload.

    Args:
        payload: as published on the telemetry topic.
        agent: the sender, as the topic names it.
    Raises:
        Malformed: and nothing else, whatever the bytes are. Kinds ``oversized``, ``undecodable``, ``header``
            (wrong fields, types or names), ``shape`` (arrays that do not fit together), ``not-finite``.
    """
    fields = unpack(payload)
    if type(fields) is not tuple or len(fields) != 11 or not _OURS(fields[0]):
        raise Malformed("header", f"{agent}: not a telemetry batch of version {BATCH_VERSION}")
    _, *counts, last, columns, rounds, times, values = fields
    if not (
        all(type(count) is int and 0 <= count < COUNT_LIMIT for count in counts)
        and counts[3] <= counts[4]
        and type(last) is bool
        and type(columns) is tuple
        and all(type(name) is str and _NAME.match(name) for name in columns)
        and len(set(columns)) == len(columns)
        and type(rounds) is type(times) is type(values) is np.ndarray
    ):
        raise Malformed("header", f"{agent}: telemetry with unexpected fields or names")
    if len(columns) > MAX_COLUMNS:
        expected = f"at most {MAX_COLUMNS}, or record.every = 0"
        raise Malformed("header", f"{agent}: {len(columns)} measurements per round; expected {expected}")
    shape = (rounds.size, len(columns))
    if rounds.ndim != 1 or times.shape != rounds.shape or values.shape != shape:
        raise Malformed(
            "shape", f"{agent}: expected values {shape}, got {rounds.shape}, {times.shape}, {values.shape}"
        )
    if not (finite(rounds) and finite(times) and finite(values)):
        raise Malformed("not-finite", f"{agent}: a number in its telemetry is not finite")
    if rounds.size and not (rounds.min() >= 0 and rounds.max() < _MAX_ROUND and (rounds % 1 == 0).all()):
        raise Malformed("header", f"{agent}: round numbers must be integers >= 0")
    _, epoch, origin, floor, first = counts
    return Batch(agent, columns, rounds.astype(np.int64), times, values, last, epoch, origin, floor, first)
