"""Read a finished run from its directory, so that its checks can be repeated without trusting their stored
results.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

import networkx as nx
import numpy as np

from vicinal.interface.errors import format_name_list
from vicinal.runner._judge.components import MembershipLog, group_members, valid_reports
from vicinal.runner._judge.result import evaluate_reports
from vicinal.runner._judge.run_statistics import RunReports
from vicinal.runner._judge.split_runs import (
    find_agents_without_result,
    restrict_run_to_agents,
    split_run,
)
from vicinal.runner._record import final_reports
from vicinal.runner._record import parquet as record
from vicinal.runner._record.damage import describe_missing_record, require_own_record
from vicinal.runner._record.directory import read_json_object, read_meta, refuse_deviation_output
from vicinal.runner._record.sorted_scan import count_rows
from vicinal.runner._record.stored_arrays import open_stored_arrays
from vicinal.runner._record.stored_code import load_for_display, load_with_code
from vicinal.runner._request import limits as _limits
from vicinal.runner._request.notices import log_notice
from vicinal.runner.errors import UserError

if TYPE_CHECKING:
    from collections.abc import Collection
    from pathlib import Path

    from numpy.typing import NDArray

    from vicinal.runner._judge.result import Result
    from vicinal.runner._record.parquet import Record
    from vicinal.topologies import LoadedScenario

# These versions gave the agents on a Dask worker as many threads as the worker had.
_VERSIONS_WITH_THREADED_WORKERS = ("0.1.", "0.2.", "0.3.", "0.4.", "0.5.")


@dataclass(frozen=True, slots=True)
class RecordedRun:
    """A finished run, as read from its directory.

    Attributes:
        directory: the run's directory.
        run, mode: the run's id and its execution mode.
        loaded: the resolved scenario, restricted to the agents that stayed until the end.
        whole: the scenario with all agents that ever took part.
        rules: the public rules.
        accounts: each agent's final report, in ascending order of ids.
        record: the measurements; empty if nothing was recorded.
        components: one ``RecordedRun`` per component if the network ended split; otherwise empty.
        stranded: for each agent that ended without a valid result, the reason.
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
    stranded: dict[str, str] = field(default_factory=dict)
    # The agents that computed the result with these, but did not report.
    _unheard: tuple[str, ...] = field(default=(), kw_only=True)
    # The agents that left or died during the run. Some of them may have reported before.
    _departed: frozenset[str] = field(default=frozenset(), kw_only=True)

    @property
    def agents(self) -> tuple[str, ...]:
        """The agents' ids, in ascending order."""
        return self.loaded.agents

    @property
    def graph(self) -> nx.DiGraph:
        """The communication graph of all agents that ever took part."""
        return self.whole.graph

    @property
    def free(self) -> bool:
        """Whether the agents ran asynchronously."""
        return bool(self.loaded.spec.synchrony.mode == "free")

    @property
    def had_one_thread(self) -> bool:
        """Whether the agents computed with one BLAS thread."""
        if self.mode == "workers":
            version = str(read_meta(self.directory).get("versions", {}).get("vicinal"))
            return not version.startswith(_VERSIONS_WITH_THREADED_WORKERS)
        return bool(self.loaded.spec.synchrony.exact) or self.mode not in ("lockstep", "virtual")

    @property
    def results(self) -> dict[str, dict[str, Any]]:
        """The result in each agent's final report."""
        return {agent: report["result"] for agent, report in self.accounts.items()}

    def judged(self) -> Result:
        """Evaluate the run again from the agents' final reports and recorded measurements, including the slow
        checks.
        """
        return self._evaluate(self.loaded, thorough=True)

    def _judge_whole_network(self, seconds: float = 0.0) -> Result:
        """Evaluate the agents' final reports as the run itself did, which took ``seconds``."""
        return self._evaluate(self.whole, seconds, thorough=False)

    def _evaluate(self, loaded: LoadedScenario, seconds: float = 0.0, *, thorough: bool) -> Result:
        membership = MembershipLog(died={i: 0.0 for i in loaded.agents if i not in self.accounts})
        run_reports = RunReports(
            self.run, self.mode, self.accounts, seconds, run_dir=str(self.directory), roll=membership
        )
        return evaluate_reports(loaded, run_reports, self.record, thorough=thorough)

    def missing_rounds(self) -> str | None:
        """Explain why some agents' per-round measurements were not recorded, or return None if all were."""
        if not self.loaded.spec.record.every:
            return "nothing was recorded (record.every = 0)"
        recorded = len(self.whole.recorded.intersection(self.agents))
        if recorded < len(self.agents):
            return f"only {recorded} of {len(self.agents)} agents were recorded (record.agents)"
        if lost := self._departed.intersection(self.agents).difference(self.record.agents):
            return f"{format_name_list(sorted(lost))} departed before any measurement was recorded"
        return None

    def complete(self, name: str) -> tuple[NDArray[np.int64], NDArray[np.float64]]:
        """Return the values of the measurement ``name`` for the rounds in which every agent recorded it.

        Returns:
            The round numbers, and the values with shape (rounds, agents, goods). Rounds and agents are in
                ascending order.
        """
        rounds, values, agents = self.record.goods(name)
        values = values[:, [k for k, agent in enumerate(agents) if agent in self.accounts]]
        is_complete = ~np.isnan(values).any(axis=(1, 2))
        return rounds[is_complete], values[is_complete]


def load_recorded_run(directory: Path, *, code: bool = True) -> RecordedRun:
    """Load a finished run from its directory.

    With ``code=False``, use data stored with the run instead of executing the user's Python code.

    Raises:
        UserError: if the directory is missing, incomplete, still being written or in an unknown format, if
            the run failed, or if the files belong to different runs. The message names the file.
    """
    meta = read_meta(directory)
    result = _read_result_file(directory)
    loaded = load_with_code(directory) if code else load_for_display(directory)
    if loaded.hash != meta.get("hash"):
        raise UserError(
            f"{directory / 'resolved.json'}: hash {loaded.hash[:12]}; expected that of meta.json, "
            f"{str(meta.get('hash'))[:12]}: not the scenario that was run"
        )
    _limits.require_within_limits(
        loaded, _limits.ExecutionMode("check", rows=count_rows(record.list_record_files(directory)))
    )
    recorded = _read_record(directory, loaded)
    departed = _read_departures(directory, result)
    may_lose = bool(departed) or loaded.spec.recovery.on_down == "continue"
    # Async agents that were down at the end have no report, and the others still count as one network.
    reports = final_reports.read_all_final_reports(
        directory, loaded.agents, some=may_lose or loaded._has_async_agents
    )
    _require_reports_behind_result(directory, result, reports)
    if loaded._keeps_arrays:
        open_stored_arrays(loaded.resolved(), directory)
        for report in reports.values():
            if report["result"] is not None:
                report["result"] = open_stored_arrays(report["result"], directory)
    run = str(meta.get("run"))
    mode = str(result.get("mode"))
    recorded_run = RecordedRun(directory, run, mode, loaded, loaded, loaded.contract(), reports, recorded)
    if loaded._has_async_agents or (not may_lose and nx.is_weakly_connected(loaded.graph)):
        return recorded_run
    return _split_into_components(replace(recorded_run, _departed=departed))


def _read_departures(directory: Path, result: dict[str, Any]) -> frozenset[str]:
    """Return the agents that the runner saw leave or die, from the contents of ``result.json``."""
    departed: set[str] = set()
    for key in ("left", "died"):
        times = result.get(key, {})
        if not isinstance(times, dict):
            raise UserError(f"{directory / 'result.json'}: {key} = {times!r:.60}; expected a time per agent")
        departed.update(times)
    return frozenset(departed)


def _require_reports_behind_result(directory: Path, result: dict[str, Any], reports: Collection[str]) -> None:
    """Raise ``UserError`` if ``result.json`` rests on a final report that the directory no longer has."""
    components = result.get("components")
    lost = []
    for component in components if isinstance(components, list) else ():
        match component:
            case {"agents": list(agents), "unheard": list(unheard)}:
                lost += [str(i) for i in agents if str(i) not in reports and i not in unheard]
    if lost:
        raise UserError(
            f"{directory / final_reports.REPORTS_FILE}: no report from {format_name_list(lost)}; expected "
            "one, because result.json has used it: the file has lost lines"
        )


def _split_into_components(recorded_run: RecordedRun) -> RecordedRun:
    """Return the run restricted to the agents that have a result, with its components if it has several."""
    loaded = recorded_run.loaded
    file = recorded_run.directory / final_reports.REPORTS_FILE
    for agent, report in recorded_run.accounts.items():
        neighbours = report.get("neighbours")
        if not isinstance(neighbours, list) or not all(j in loaded.graph for j in neighbours):
            raise UserError(f"{file}: agent {agent}: neighbours = {neighbours!r:.60}; expected agents' ids")
    reports = valid_reports(recorded_run.accounts, recorded_run._departed)
    stranded = find_agents_without_result(loaded, reports)
    finished = {i: recorded_run.accounts[i] for i in reports if i not in stranded}
    if not finished:
        raise UserError(f"{file}: no agent has a result; expected a finished run")
    groups = [group for group in group_members(reports, loaded.graph.edges) if group & finished.keys()]
    remaining = restrict_run_to_agents(replace(recorded_run, accounts=finished), set().union(*groups))
    components = tuple(split_run(remaining, groups)) if len(groups) > 1 else ()
    return replace(remaining, components=components, stranded=stranded)


def _read_result_file(directory: Path) -> dict[str, Any]:
    """Read ``result.json`` to confirm that the run has ended and to learn its execution mode."""
    refuse_deviation_output(directory)
    if (directory / "failed.json").exists():
        error = read_json_object(directory / "failed.json").get("error")
        raise UserError(f"{directory / 'failed.json'}: the run did not end: {error}; expected a finished run")
    if not (directory / "result.json").exists():
        raise UserError(
            f"{directory / 'result.json'}: missing: the run is still being written, or was killed, or "
            "its disk was full; expected a finished run"
        )
    return read_json_object(directory / "result.json")


def _read_record(directory: Path, loaded: LoadedScenario) -> Record:
    recorded = record.read_record(directory)
    if recorded.unreadable:
        problem = "not Parquet, or truncated or damaged"
        raise UserError(f"{recorded.unreadable[0]}: {problem}; expected a complete record")
    require_own_record(directory, recorded)
    if loaded.spec.record.every and not (directory / "telemetry.parquet").exists():
        chunk_folder = directory / "telemetry"
        if not chunk_folder.is_dir():
            if loaded.family.may_skip_measurements(loaded.contract()) and not len(recorded):
                if notice := describe_missing_record(directory, loaded):
                    log_notice(notice)
                return recorded
            raise UserError(f"{directory / 'telemetry.parquet'}: missing; expected the record of the run")
    return recorded
