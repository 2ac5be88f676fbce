"""What a run has left behind, read from its directory; nothing of what it says of itself is believed."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.runner import given
from vicinal.runner.commands.check._components import find_components, restrict
from vicinal.runner.errors import UserError
from vicinal.runner.judge.facts import RunReports
from vicinal.runner.judge.result import judge
from vicinal.runner.record import accounts
from vicinal.runner.record import parquet as record
from vicinal.runner.record.directory import read_meta, read_object

if TYPE_CHECKING:
    from pathlib import Path

    import networkx as nx
    from numpy.typing import NDArray

    from vicinal.runner.judge.result import Result
    from vicinal.runner.record.parquet import Record
    from vicinal.topologies import LoadedScenario


@dataclass(frozen=True, slots=True)
class RecordedRun:
    """A finished run.

    Attributes:
        directory: of the run.
        run, mode: its id, and how it was run.
        loaded: the scenario, resolved, explicit graph and utilities: of the agents that were there to the
            end.
        whole: the scenario of all that ever took part.
        rules: the public rules of its contract.
        accounts: agent -> what it reported at its end, ids ascending.
        record: what was measured; empty if nothing was recorded.
        components: the evidence of each component if the network ended split; otherwise empty.
    """

    directory: Path
    run: str
    mode: str
    loaded: LoadedScenario
    whole: LoadedScenario
    rules: dict[str, Any]
    accounts: dict[str, dict[str, Any]]
    record: Record
    components: tuple[RecordedRun, ...] = ()

    @property
    def agents(self) -> tuple[str, ...]:
        """Ids, ascending."""
        return self.loaded.agents

    @property
    def graph(self) -> nx.DiGraph:
        """Who hears whom, of all that ever took part."""
        return self.whole.graph

    @property
    def free(self) -> bool:
        """Whether agents kept no rounds."""
        return bool(self.loaded.spec.synchrony.mode == "free")

    @property
    def results(self) -> dict[str, dict[str, Any]]:
        """Agent -> the result in its account."""
        return {agent: account["result"] for agent, account in self.accounts.items()}

    def judged(self) -> Result:
        """The run judged again, thoroughly, by the accounts and the record alone."""
        ended = RunReports(self.run, self.mode, self.accounts, 0.0, run_dir=str(self.directory))
        return judge(self.loaded, ended, self.record, thorough=True)

    def missing_rounds(self) -> str | None:
        """Why what happened round by round cannot be told of all agents; None if it can."""
        if not self.loaded.spec.record.every:
            return "nothing was recorded (record.every = 0)"
        recorded = len(self.whole.recorded.intersection(self.agents))
        if recorded < len(self.agents):
            return f"only {recorded} of {len(self.agents)} agents were recorded (record.agents)"
        return None

    def complete(self, name: str) -> tuple[NDArray[np.int64], NDArray[np.float64]]:
        """A measurement in the rounds in which every agent has it.

        Returns:
            rounds (R,) ascending; values (R, N, K), agents ascending.
        """
        rounds, values, agents = self.record.goods(name)
        values = values[:, [k for k, agent in enumerate(agents) if agent in self.accounts]]
        whole = ~np.isnan(values).any(axis=(1, 2))
        return rounds[whole], values[whole]


def gather(directory: Path) -> RecordedRun:
    """Read a run's directory.

    Raises:
        UserError: in one line naming the file: no run directory, incomplete, still being written, failed, of
            another version, or files that belong to different runs.
    """
    meta = read_meta(directory)
    result = _result(directory)
    loaded = given.load(directory / "resolved.json")
    if loaded.hash != meta.get("hash"):
        raise UserError(
            f"{directory / 'resolved.json'}: hash {loaded.hash[:12]}; expected that of meta.json, "
            f"{str(meta.get('hash'))[:12]}: not the scenario that was run"
        )
    recorded = _record(directory, loaded)
    if recorded.run is not None and recorded.run != meta.get("run"):
        raise UserError(
            f"{directory / 'telemetry.parquet'}: of run {recorded.run}; expected {meta.get('run')}, as "
            "meta.json"
        )
    spec = loaded.spec
    events = spec.faults.event if spec.faults is not None else ()
    may_split = spec.recovery.on_down == "continue" or any(event.kind == "leave" for event in events)
    reports = accounts.read(directory, loaded.agents, some=may_split)
    run, mode = str(meta.get("run")), str(result.get("mode"))
    evidence = RecordedRun(directory, run, mode, loaded, loaded, loaded.contract(), reports, recorded)
    if not may_split:
        return evidence
    groups = find_components(loaded, reports)
    if not groups:
        raise UserError(f"{directory / accounts.NAME}: no agent has a result; expected a finished run")
    components = tuple(restrict(evidence, group) for group in groups)
    if len(components) == 1:
        return components[0]
    return replace(restrict(evidence, [i for group in groups for i in group]), components=components)


def _result(directory: Path) -> dict[str, Any]:
    """What the run says of itself; read only to know that it has ended, and how it was run."""
    if (directory / "failed.json").exists():
        error = read_object(directory / "failed.json").get("error")
        raise UserError(f"{directory / 'failed.json'}: the run did not end: {error}; expected a finished run")
    if not (directory / "result.json").exists():
        raise UserError(
            f"{directory / 'result.json'}: not there: the run is still being written, or was killed; "
            "expected a finished run"
        )
    return read_object(directory / "result.json")


def _record(directory: Path, loaded: LoadedScenario) -> Record:
    found = record.read(directory)
    if found.unreadable:
        raise UserError(f"{found.unreadable[0]}: not a record in Parquet, or torn; expected a complete one")
    if loaded.spec.record.every and not (directory / "telemetry.parquet").exists():
        parts = directory / "telemetry"
        if not parts.is_dir():
            if loaded.family.silent(loaded.contract()) and not len(found):
                return found
            raise UserError(f"{directory / 'telemetry.parquet'}: not there; expected the record of the run")
    return found
