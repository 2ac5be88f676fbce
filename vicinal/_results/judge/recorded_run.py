"""A finished run as its directory holds it, so that its checks can be repeated without trusting their stored
results. ``run_loading`` reads it.
"""

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._results.judge.claim_checks import list_mechanism_checks
from vicinal._results.judge.components import MembershipLog
from vicinal._results.judge.replay import check_replay
from vicinal._results.judge.result import evaluate_reports
from vicinal._results.judge.run_statistics import RunReports
from vicinal._results.judge.tolerance_costs import clear_counts_to_tolerance
from vicinal._results.record.recording.failed_record import FAILED_RECORD_REASON
from vicinal._results.record.run_files.directory import read_meta
from vicinal._results.record.run_files.stored_draws import use_stored_draws
from vicinal.interface.errors import format_name_list

if TYPE_CHECKING:
    from pathlib import Path

    import networkx as nx
    from numpy.typing import NDArray

    from vicinal._results.judge.result import Result
    from vicinal.interface._run_data.record import Record
    from vicinal.interface.checks import Check
    from vicinal.interface.mechanism import Mechanism
    from vicinal.interface.outcome import OutcomeSpec
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario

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
    # Whether the recording broke down, so that ``record`` may lack any rounds.
    _has_failed_record: bool = field(default=False, kw_only=True)
    # Why the scenario has been loaded without its code, although the code was asked for.
    _lost_code: str | None = field(default=None, kw_only=True)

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
        return self.loaded._is_exact(self.rules) or self.mode not in ("lockstep", "virtual")

    @property
    def results(self) -> dict[str, dict[str, Any]]:
        """The result in each agent's final report."""
        return {agent: report["result"] for agent, report in self.accounts.items()}

    @property
    def _unrepeatable(self) -> tuple[str, ...]:
        """The checks and keys of ``result.json`` that need arithmetic which this version lacks."""
        return (
            self.whole.family._list_unrepeatable(self.whole, self.directory)
            if self.directory.is_dir()
            else ()
        )

    def judged(self) -> Result:
        """Evaluate the run again from the agents' final reports and recorded measurements, including the slow
        checks.
        """
        return self._evaluate(self.loaded, thorough=True)

    def _repeat_checks(self, mechanism: Mechanism) -> list[Check]:
        """Judge the run again, and return the checks of the mechanism's claims and its own checks."""
        return list_mechanism_checks(mechanism, self.judged())

    def _check_replay(self, outcome: OutcomeSpec) -> Check:
        """Run the protocol again, and check that it gives the stored outcome."""
        with use_stored_draws(self.directory):
            return check_replay(outcome, self)

    def _judge_whole_network(self, seconds: float = 0.0) -> Result:
        """Evaluate the agents' final reports as the run itself did, which took ``seconds``."""
        return self._evaluate(self.whole, seconds, thorough=False)

    def _evaluate(self, loaded: LoadedScenario, seconds: float = 0.0, *, thorough: bool) -> Result:
        membership = MembershipLog(died={i: 0.0 for i in loaded.agents if i not in self.accounts})
        run_reports = RunReports(
            self.run, self.mode, self.accounts, seconds, run_dir=str(self.directory), roll=membership
        )
        result = evaluate_reports(
            loaded, run_reports, self.record, thorough=thorough, recomputes_outcome=not self._unrepeatable
        )
        if self._has_failed_record:
            clear_counts_to_tolerance(result, loaded)
        return result

    def missing_rounds(self) -> str | None:
        """Explain why some agents' per-round measurements were not recorded, or return None if all were."""
        if not self.loaded.spec.record.every:
            return "nothing was recorded (record.every = 0)"
        if self._has_failed_record:
            return FAILED_RECORD_REASON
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
