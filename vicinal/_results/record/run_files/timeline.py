"""Place the rounds of a record in time, on the clock that the run had.

For a virtual run in rounds, ``virtual-clock.json`` holds the Unix time that the record gives to second 0.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Literal

import numpy as np

from vicinal._results.record.run_files.directory import read_json_object, write_json
from vicinal._results.record.run_files.machines import list_unsteady_clocks, read_meta_entry
from vicinal.errors import UserError
from vicinal.interface._run_data.record import select_rows

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.interface._run_data.record import Integers, Record, Vector

CLOCK_FILE = "virtual-clock.json"
FORMAT = 1
# A float64 resolves Unix times to 0.24 microseconds. Rounding to microseconds removes that noise, so that a
# virtual run gives the same seconds whenever it is started.
_DECIMALS = 6
# The most moments at which the record of an asynchronous run is resampled. A figure cannot show more.
_MAX_MOMENTS = 2000

ClockKind = Literal["virtual", "real"]


def write_virtual_start(directory: Path, unix_seconds: float) -> None:
    """Store the Unix time that the record in ``directory`` gives to virtual second 0.

    Raises:
        OSError: if the file cannot be written.
    """
    write_json(directory / CLOCK_FILE, {"format": FORMAT, "start": unix_seconds})


def read_virtual_start(directory: Path) -> float | None:
    """Return the Unix time of virtual second 0, or None if the record does not follow a virtual clock.

    Raises:
        UserError: if the file is damaged or has another format.
    """
    path = directory / CLOCK_FILE
    if not path.is_file():
        return None
    stored = read_json_object(path)
    if stored.get("format") != FORMAT or not isinstance(stored.get("start"), int | float):
        raise UserError(f"{path}: format {stored.get('format')!r}; expected format {FORMAT} with a start")
    return float(stored["start"])


@dataclass(frozen=True)
class RecordClock:
    """The clock of a run.

    Attributes:
        kind: whether its seconds are virtual or real.
        start: the Unix time of second 0.
        tick: for async agents, the seconds between two samples, which the record numbers like rounds.
        own_starts: if the agents ran on several machines, the Unix time of second 0 on each agent's clock.
    """

    kind: ClockKind
    start: float = 0.0
    tick: float | None = None
    own_starts: Mapping[str, float] | None = None

    def date_rows(self, record: Record) -> Vector:
        """Return the second of each row of a record. Initial values, in round -1, are at 0."""
        start: float | Vector = self.start
        if self.own_starts is not None:
            start = np.array([self.own_starts[agent] for agent in record.agents])[record.agent]
        seconds = record.round * self.tick if self.tick else record.time - start
        return np.where(record.round < 0, 0.0, seconds.round(_DECIMALS))

    def date_rounds(self, record: Record) -> tuple[Integers, Vector]:
        """Return the recorded rounds of the last epoch, and the second at which the last agent ended each."""
        record = _select_last_epoch(record)
        rounds, positions = np.unique(record.round, return_inverse=True)
        seconds = np.zeros(rounds.size)
        np.maximum.at(seconds, positions, self.date_rows(record))
        return rounds, np.maximum.accumulate(seconds)

    def resample(self, record: Record) -> tuple[Record, Vector]:
        """Number the rows of the last epoch by moments in time instead of rounds, and return those moments.

        In asynchronous mode each agent counts its own ticks, so equal numbers do not mean equal times.
        """
        record = _select_last_epoch(record)
        seconds = self.date_rows(record)
        moments = np.unique(seconds)
        if moments.size > _MAX_MOMENTS:
            moments = moments[np.linspace(0, moments.size - 1, _MAX_MOMENTS).round().astype(int)]
        return replace(record, round=np.searchsorted(moments, seconds)), moments


def find_record_clock(
    directory: Path | None, mode: str, tick: float | None, record: Record
) -> RecordClock | None:
    """Return a run's clock. Lockstep has none, and nor has a virtual run in rounds of version 0.5 or earlier.

    Real seconds of a protocol count from the first measurement, which leaves out the start of the processes.
    Under ``vicinal start``, each agent counts from its own. There is no clock if one of theirs has jumped.

    Args:
        directory: where the record lies.
        mode: the run's execution mode.
        tick: the seconds between two samples of async agents, or None for other agents.
        record: the run's measurements.
    Raises:
        UserError: if the clock's file is damaged.
    """
    if mode == "lockstep":
        return None
    if tick:
        return RecordClock("virtual" if mode == "virtual" else "real", tick=tick)
    if mode == "observed" and read_meta_entry(directory, "machines") is not None:
        if list_unsteady_clocks(directory):
            return None
        starts = np.full(len(record.agents), np.inf)
        np.minimum.at(starts, record.agent, record.time)
        return RecordClock("real", own_starts=dict(zip(record.agents, starts.tolist(), strict=True)))
    if mode != "virtual":
        return RecordClock("real", float(record.time.min()) if len(record) else 0.0)
    start = None if directory is None else read_virtual_start(directory)
    return None if start is None else RecordClock("virtual", start)


def _select_last_epoch(record: Record) -> Record:
    in_last_epoch = record.epoch == record.epoch.max(initial=0)
    return record if in_last_epoch.all() else select_rows(record, in_last_epoch)
