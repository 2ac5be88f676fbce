"""A finished run as figures need it: its result, its record and its scenario, read from its directory."""

from __future__ import annotations

from dataclasses import dataclass, fields, replace
from functools import cached_property
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.interface.legend import Quantity
from vicinal.runner import given
from vicinal.runner.errors import UserError
from vicinal.runner.judge import result as results
from vicinal.runner.judge.components import Component
from vicinal.runner.judge.result import Result
from vicinal.runner.record import parquet as record
from vicinal.runner.record.directory import read_meta, read_object

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path

    from vicinal.topologies import LoadedScenario


class ForwardFilledRecord(record.Record):
    """The record of a free-running run: who ticks more slowly, or has stopped, keeps what it has."""

    def series(
        self, name: str, epoch: int | None = None
    ) -> tuple[record.Integers, record.Vector, tuple[str, ...]]:
        """As ``Record.series``; NaN only before an agent's first row."""
        rounds, values, agents = super().series(name, epoch)
        # The row in which each agent was last heard of, over the rounds so far.
        last = np.maximum.accumulate(np.where(np.isnan(values), -1, np.arange(rounds.size)[:, None]), axis=0)
        held = np.take_along_axis(values, np.maximum(last, 0), axis=0)
        return rounds, np.where(last >= 0, held, np.nan), agents


@dataclass(frozen=True)
class Run:
    """A finished run.

    Attributes:
        label: how it is called in a legend.
        result: how it ended.
        record: what was measured; empty if nothing was. Free-running agents that have stopped are taken to
            stay where they are. It ends where the outcome was found (``Mechanism.counted``).
        loaded: its scenario, with its graph.
        ended: whether it came to its end; of one that did not there is only what was recorded.
    """

    label: str
    result: Result
    record: record.Record
    loaded: LoadedScenario
    ended: bool = True

    def __post_init__(self) -> None:
        if self.ended:
            counted = self.result.family.counted(self.record, self.result.as_dict())
            object.__setattr__(self, "record", counted)
        if self.result.synchrony == "free" and not isinstance(self.record, ForwardFilledRecord):
            own = {field.name: getattr(self.record, field.name) for field in fields(record.Record)}
            object.__setattr__(self, "record", ForwardFilledRecord(**own))

    @cached_property
    def quantities(self) -> list[Quantity]:
        """What agents came to; the first one tells how far they were from it."""
        return self.result.quantities if self.ended else _recorded(self.loaded, self.record)

    @property
    def largest(self) -> Component | None:
        """The largest part of the network that has a result."""
        return next((part for part in self.result.components if part.stranded is None), None)

    @property
    def unit(self) -> str:
        """What the horizontal axis counts: rounds, or every agent its own ticks."""
        return "tick" if self.result.synchrony == "free" else "round"

    @cached_property
    def play(self) -> int:
        """The first round with an allocation or an estimate: the survey and the agreement are over."""
        # What a record has beside results may have begun with the survey.
        known = self.quantities if self.ended else self.quantities[:1]
        every = [self.record.goods(quantity.name)[0] for quantity in known if not quantity.log]
        return int(min((int(rounds[0]) for rounds in every if rounds.size), default=self.result.rounds))

    @property
    def partly(self) -> str:
        """Words for a title, if the record is not of all agents."""
        kept, agents = len(self.record.agents), self.result.agents
        return f" ({kept:,} of {agents:,} agents are recorded)" if 0 < kept < agents else ""


def open_runs(directories: Sequence[Path]) -> list[Run]:
    """Read runs, with names that tell them apart; also such as go on, or have been cut off.

    A run is called like its directory; if that has the name that runs get by themselves and no other run is
    of its scenario, like the scenario.

    Raises:
        UserError: one line that names the directory and what is the matter with it.
    """
    runs = [_open(directory) for directory in directories]
    scenarios = [run.result.scenario for run in runs]
    named: list[Run] = []
    for directory, run in zip(directories, runs, strict=True):
        label = directory.resolve().name
        if label == run.result.run and scenarios.count(run.result.scenario) == 1:
            label = run.result.scenario
        if any(other.label == label for other in named):
            label = str(directory)
        named.append(replace(run, label=label))
    return named


def _open(directory: Path) -> Run:
    meta = read_meta(directory)
    kept = record.read(directory)
    if kept.unreadable:
        raise UserError(f"{kept.unreadable[0]}: not a valid Parquet record; the run's directory is damaged")
    loaded = given.load(directory / "resolved.json")
    path = directory / "result.json"
    if path.is_file():
        return Run("", results.read(path, read_object(path), loaded), kept, loaded)
    if not len(kept):
        why = "no result.json (the run is in progress or was interrupted)"
        if (directory / "failed.json").is_file():
            failed = str(read_object(directory / "failed.json").get("error")).partition("\n")[0]
            why = f"the run failed ({failed})"
        raise UserError(f"{directory}: {why}, and nothing was recorded that could be plotted")
    return Run("", _unfinished(meta, kept, loaded), kept, loaded, ended=False)


def _unfinished(meta: Mapping[str, Any], kept: record.Record, loaded: LoadedScenario) -> Result:
    """What is known of a run without a result."""
    rounds = int(kept.round.max()) + 1
    whole = Component(loaded.agents, (), int(kept.epoch.max()), None, rounds, None)
    result = Result.of_play(loaded.family.name, whole, {}, {})
    return replace(
        result,
        run=str(meta.get("run")),
        scenario=str(loaded.spec.name),
        synchrony=loaded.spec.synchrony.mode,
        stopped_unsatisfied=whole.size,
    )


def _recorded(loaded: LoadedScenario, kept: record.Record) -> list[Quantity]:
    """What agents were to come to, where it can be known without a result, and whatever else they measured;
    by the names that it has in the record."""
    aim = loaded.family.target(loaded.game())
    names = kept.measurements
    found = [
        Quantity(name, name, name.replace("_", " ").capitalize(), "as recorded")
        for name in names
        if aim is None or name != aim.name
    ]
    if aim is not None and aim.name in names:
        found.insert(0, aim)
    return [replace(quantity, values=kept.latest_vectors(quantity.name)) for quantity in found]
