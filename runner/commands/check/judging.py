"""Run all checks on a recorded run, order them, and apply the user's tolerances.

The stop-round and distributedness checks, which apply to every mechanism, are also defined here.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.interface._defaults import REPLAY
from vicinal.interface.checks import (
    CONTRACTION,
    DEVIATION,
    EFFICIENCY,
    FEASIBILITY,
    NASH,
    RATIONALITY,
    TAXES,
    Check,
    inapplicable,
    measured,
    unchecked,
)
from vicinal.runner.commands.check._consistency import (
    ACCOUNTS,
    MALFORMED,
    STORED_RESULT,
    check_accounts,
    check_stored_result,
    find_unusual_fields,
)
from vicinal.runner.commands.check._replay import can_replay_exactly, check_exact_replay
from vicinal.runner.commands.check._unreported import verify_reported
from vicinal.runner.errors import UserError
from vicinal.runner.judge._completion import MissingOutcomeField
from vicinal.runner.judge._split_runs import judge_components
from vicinal.runner.judge.recorded_run import gather
from vicinal.runner.judge.result import _find_stall

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence
    from pathlib import Path

    from vicinal.runner.judge.recorded_run import RecordedRun

Line = Check  # former name of Check
STOP = "stop-round"
DISTRIBUTED = "distributedness"
PROBE = "probe"
# The name of the check that fails if an agent has no result. `vicinal check` prints this check only if it
# fails.
_RESULTS = "missing-results"
_NO_CODE = "this needs the run's code, and --no-code was given"
# The names of the checks, in the order in which they are printed. Mechanism-specific checks are printed just
# before the stop-round check.
NAMES = (
    EFFICIENCY,
    NASH,
    DEVIATION,
    FEASIBILITY,
    TAXES,
    RATIONALITY,
    CONTRACTION,
    STOP,
    DISTRIBUTED,
    ACCOUNTS,
    REPLAY,
    STORED_RESULT,
    PROBE,
)
# Maps renamed checks to their former names, which ``--tolerance`` still accepts.
_FORMER_NAMES = {"prescribed-shares": EFFICIENCY, "welfare-guarantee": "welfare ratio"}


@dataclass(frozen=True, slots=True)
class Judgement:
    """The results of all checks on one run.

    Attributes:
        run, scenario, mode: the run's id, the scenario's name, and the execution mode.
        lines: the checks, in the order of ``NAMES``.
        measurements: recomputed numbers that have no tolerance, such as the welfare.
    """

    run: str
    scenario: str
    mode: str
    lines: tuple[Line, ...]
    measurements: tuple[Line, ...] = ()

    @property
    def failed(self) -> tuple[str, ...]:
        """The names of the failed checks."""
        return tuple(line.name for line in self.lines if line.verdict == "fail")

    def as_dict(self) -> dict[str, Any]:
        """Return the results of the checks as a JSON-serialisable dict. Non-finite numbers become null."""
        lines = [line.as_dict() for line in self.lines]
        verdict = "fail" if self.failed else "pass"
        return {
            "run": self.run,
            "scenario": self.scenario,
            "mode": self.mode,
            "verdict": verdict,
            "lines": lines,
            "measurements": [line.as_dict() for line in self.measurements],
        }


def under(lines: Sequence[Line], tolerances: Mapping[str, float]) -> tuple[Line, ...]:
    """Sort the checks into print order and apply the user's tolerances."""
    renamed = {name: tolerances[former] for name, former in _FORMER_NAMES.items() if former in tolerances}
    tolerances = {**renamed, **tolerances}
    place = {name: k for k, name in enumerate(NAMES)}
    ordered = sorted(lines, key=lambda line: place.get(line.name, place[STOP] - 0.5))
    return tuple(line.within(tolerances[line.name]) if line.name in tolerances else line for line in ordered)


def judge(directory: Path, tolerances: Mapping[str, float] | None = None) -> Judgement:
    """Verify a run using only its telemetry, the agents' final reports and its scenario.

    Args:
        directory: the run directory.
        tolerances: tolerances by check name, which override those of the mechanism.
    Raises:
        UserError: if the directory cannot be checked or cvxpy is missing.
    """
    evidence = gather(directory)
    return judgement(evidence, lines_of(evidence), tolerances or {})


def judgement(evidence: RecordedRun, lines: list[Line], tolerances: Mapping[str, float]) -> Judgement:
    """Combine the results of a run's checks into a ``Judgement``. Apply the user's tolerances, and add one
    more check, which verifies the outcome stored in ``result.json``.
    """
    judged = under([line for line in lines if line.verdict != "shown"], tolerances)
    if any(line.verdict == "fail" and line.name != PROBE for line in judged):
        stored = unchecked(STORED_RESULT, "result.json is compared only if no other check fails")
    elif evidence.whole._placeholder_mechanism is not None:
        stored = unchecked(STORED_RESULT, _NO_CODE)
    else:
        stored = check_stored_result(evidence)
    measurements = tuple(line for line in lines if line.verdict == "shown")
    name = str(evidence.loaded.spec.name)
    return Judgement(evidence.run, name, evidence.mode, under([*judged, stored], {}), measurements)


def lines_of(evidence: RecordedRun) -> list[Line]:
    """Run the checks on a recorded run. The test of the broker's permissions (``--probe``) and the comparison
    with ``result.json`` are done elsewhere.

    Raises:
        UserError: see ``judge``.
    """
    lines = list(_account_lines(evidence))
    if stranded := evidence.stranded:
        flaw = f"no result for {_some([*stranded])} ({next(iter(stranded.values()))})"
        lines.append(
            measured(_RESULTS, float(len(stranded)), 0.0, "agents that ended without a result", flaw)
        )
    # The replay is the slowest check. Skip it if the run has failed already, or if the mechanism made one.
    if not any(line.verdict == "fail" or line.name == REPLAY for line in lines) and can_replay_exactly(
        evidence
    ):
        lines.append(check_exact_replay(evidence))
    return lines


def _account_lines(evidence: RecordedRun) -> Iterator[Line]:
    """Yield the checks of the agents' final reports, cheapest first."""
    if evidence.components:
        yield from judge_components(evidence, _account_lines)
        return
    family, laws = evidence.loaded.family, []
    accounts = check_accounts(evidence)
    try:
        yield stop_round(evidence, lambda result: bool(result.get("satisfied")))
        yield distributed(evidence)
        if evidence.whole._placeholder_mechanism is not None:
            yield from (unchecked("outcome", _NO_CODE), accounts)
            return
        for law in verify_reported(evidence):
            laws.append(law)
            if law.verdict != "shown":
                yield law
    except (*MALFORMED, MissingOutcomeField) as error:
        accounts = check_accounts(evidence, error)
    except UserError as error:
        raise UserError("; ".join([str(error), *list(find_unusual_fields(evidence))[:2]])) from error
    yield accounts
    names = {law.name for law in laws if law.verdict != "shown"}
    yield from (law for law in laws if law.verdict == "shown")
    yield from (
        inapplicable(name, why)
        for name, why in family.plugin_hooks.not_applicable.items()
        if name not in names
    )


def stop_round(evidence: RecordedRun, satisfied: Callable[[dict[str, Any]], bool]) -> Check:
    """Check that all agents converged and stopped in the same round.

    Asynchronous mode compares the rounds of the stopping rule, which counts its own rounds. In rounds mode,
    every agent's telemetry must also end in the same round.
    """
    results = evidence.results
    if evidence.free:
        stops = {i: result.get("stopped") for i, result in results.items()}
        what = "round of the stopping rule"
    else:
        stops = {i: account["rounds"] for i, account in evidence.accounts.items()}
        what = "rounds run"
    common = max(set(stops.values()), key=lambda stop: (list(stops.values()).count(stop), str(stop)))
    off = [i for i, stop in stops.items() if stop != common]
    restless = [i for i, result in results.items() if not satisfied(result)]
    reason = f"agents that did not stop with the others ({what}: {common})"
    stalled = {i: why for i, result in results.items() if (why := _find_stall([result]))}
    flaw = None
    if stalled:
        why = "; ".join([*dict.fromkeys(map(str, stalled.values()))][:3])
        flaw = f"{len(stalled)} agents stalled and had not converged ({_some([*stalled])}): {why}"
    elif restless:
        flaw = f"{len(restless)} agents had not converged when they stopped: {_some(restless)}"
    elif off:
        flaw = f"stopped in a different round: {', '.join(f'{i} ({stops[i]})' for i in off[:5])}"
    elif late := _last_rows(evidence):
        flaw = late
    return measured(STOP, float(len(off)), 0.0, reason, flaw)


def _last_rows(evidence: RecordedRun) -> str | None:
    """Check that all agents' telemetry ends in the same round. Also check that it has no more rounds than
    the agents' final reports state.

    Return an error message, or None if the check passes. Asynchronous runs are not checked.
    """
    record = evidence.record
    if evidence.free or not len(record):
        return None
    newest = record.epoch == record.epoch.max()
    every = np.full(len(record.agents), -1, np.int64)
    np.maximum.at(every, record.agent[newest], record.round[newest])
    there = [k for k, agent in enumerate(record.agents) if agent in evidence.accounts]
    last = every[there]
    rounds = max(account["rounds"] for account in evidence.accounts.values())
    ends = zip((record.agents[k] for k in there), last.tolist(), strict=True)
    wrong = [f"{i} ({k})" for i, k in ends if k != last.max()]
    if wrong:
        return f"the telemetry ends in round {int(last.max())}, but earlier for {', '.join(wrong[:5])}"
    if last.size and last.max() >= rounds:
        return f"the telemetry ends in round {int(last.max())}, but agents report {rounds} rounds"
    return None


def distributed(evidence: RecordedRun) -> Check:
    """Check that agents received messages only from their neighbours in the graph.

    Synchronisation uses both directions of an edge, so a message from i to j is allowed if the graph has an
    edge between them in either direction.
    """
    graph, crossed, unaccounted = evidence.graph, [], []
    total = 0
    for i, account in evidence.accounts.items():
        near = set(graph.successors(i)) | set(graph.predecessors(i))
        heard = account["heard_from"]
        total += sum(heard.values())
        crossed += [f"{j} to {i} ({count})" for j, count in heard.items() if count and j not in near]
        if strange := account["rejected"].get("stranger"):
            crossed.append(f"a non-neighbour to {i} ({strange}, dropped)")
        if sum(heard.values()) != account["received"]:
            unaccounted.append(i)
    flaw = None
    if crossed:
        flaw = f"messages between non-neighbours: {', '.join(crossed[:5])}"
    elif unaccounted:
        flaw = f"agents received messages with no recorded sender: {_some(unaccounted)}"
    edges = (graph if evidence.loaded.directed else graph.to_undirected()).number_of_edges()
    reason = (
        f"senders that are not neighbours of the receiver, in {total:,} messages; the graph has {edges:,} "
        "edges"
    )
    return measured(DISTRIBUTED, float(len(crossed)), 0.0, reason, flaw)


def _some(agents: list[str]) -> str:
    return ", ".join(agents[:5]) + (" ..." if len(agents) > 5 else "")
