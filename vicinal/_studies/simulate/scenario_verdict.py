"""Judge the simulated runs of a scenario with the judge of ``vicinal run``."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal._base.spelling import format_count
from vicinal._caller.request.notices import log_notice
from vicinal._functions.result_keys import EXPECTED_CHECK
from vicinal._results.judge.reported_outcomes import check_misreported_outcome, compare_reported_outcomes
from vicinal._results.judge.result import evaluate_reports
from vicinal._results.judge.run_statistics import RunReports
from vicinal._results.judge.simulated_run import describe_failed_check, find_size_errors
from vicinal._results.judge.split_runs import restrict_scenario_to_agents
from vicinal._results.judge.verdict_summary import describe_wrong_answer
from vicinal.errors import RunFailed, UserError
from vicinal.interface.checks import REPORTED_RESULTS_CHECK
from vicinal.interface.game import FinishedRun, Workload
from vicinal.runner._modes.lockstep import build_lockstep_report
from vicinal.runner._modes.unrecorded_run import run_unrecorded

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal._results.judge.simulated_run import MeasurementRounds
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId
    from vicinal.topologies import LoadedScenario

    Configs = Mapping[AgentId, AgentConfig]
    Results = Mapping[AgentId, Any]


def explain_failed_run(loaded: LoadedScenario, configs: Configs, results: Results, rounds: int) -> list[str]:
    """Return why ``vicinal run`` fails a scenario, given its results without faults; nothing if it passes."""
    result = _judge(loaded, configs, results, rounds)
    if result.passed or passes_on_virtual_network(loaded):
        return []
    reasons = [describe_wrong_answer(x, result) or describe_failed_check(x) for x in result._broken]
    if stall := result.stalled:
        reasons.append(f"stalled: {stall}")
    if result.stopped_unsatisfied:
        reasons.append(f"{format_count(result.stopped_unsatisfied, 'agent')} did not converge")
    return reasons


def passes_on_virtual_network(loaded: LoadedScenario) -> bool:
    """Return whether a scenario passes with its own faults and timing, for which its answer may be meant."""
    if loaded.spec.faults is None and loaded.spec.synchrony.mode == "rounds":
        return False  # it would give the same bits again
    try:
        return run_unrecorded(loaded, lockstep=False, warn=None).passed
    except RunFailed, UserError:
        return False


def add_judge(workload: Workload, loaded: LoadedScenario) -> Workload:
    """Return a workload whose promises include the checks of a run of this scenario."""

    def promises(configs: Configs, results: Results, records: MeasurementRounds) -> Iterator[str]:
        if workload.promises is None:
            own = find_size_errors(configs, results)
        else:
            own = workload.promises(configs, results, records)
        failed = _find_failed_checks(loaded, configs, results, len(records), workload.unconverged_checks)
        yield from dict.fromkeys([*own, *failed])

    # A protocol function has no such checks. Its ``expected`` and ``eventually`` speak of all agents.
    is_function = loaded.spec.mechanism.name == "protocol"
    return replace(workload, promises=(lambda *run: iter(())) if is_function else promises)


def _find_failed_checks(
    loaded: LoadedScenario,
    configs: Configs,
    results: Results,
    rounds: int,
    unconverged_checks: Collection[str],
) -> Iterator[str]:
    """Yield the failed checks among some connected agents. Unless they have converged, only some count."""
    loaded, reports = _build_reports(loaded, configs, results, rounds)
    result = evaluate_reports(loaded, reports)
    failed = result._broken
    if result.stopped_unsatisfied:
        failed = [check for check in failed if check.name in unconverged_checks]
        if REPORTED_RESULTS_CHECK in unconverged_checks:  # a run makes this check only if it passes
            by_agent = {i: report["result"] for i, report in reports.reports.items()}
            run = FinishedRun(loaded.game(), tuple(result.components), by_agent, free=False)
            if mismatch := compare_reported_outcomes(
                loaded, reports.reports, run, result.numbers, log_notice
            ):
                failed.append(check_misreported_outcome(mismatch))
    yield from map(describe_failed_check, failed)


def find_failed_conditions(loaded: LoadedScenario, configs: Configs, results: Results) -> Iterator[str]:
    """Yield the conditions of a protocol function that the results of all its agents fail."""
    if loaded.spec.mechanism.name == "protocol":
        failed = _judge(loaded, configs, results, 0)._broken
        yield from (describe_failed_check(check) for check in failed if check.name != EXPECTED_CHECK)


def _judge(loaded: LoadedScenario, configs: Configs, results: Results, rounds: int) -> Result:
    return evaluate_reports(*_build_reports(loaded, configs, results, rounds))


def _build_reports(
    loaded: LoadedScenario, configs: Configs, results: Results, rounds: int
) -> tuple[LoadedScenario, RunReports]:
    """Return the scenario of these agents, and their results as the reports of a run."""
    reports = {
        i: build_lockstep_report(config, results[i], rounds, 0) | {"absent": dict.fromkeys(config.absent)}
        for i, config in configs.items()
    }
    if any(config.absent for config in configs.values()):
        loaded = restrict_scenario_to_agents(loaded, reports, reports)
    return loaded, RunReports("sim", "lockstep", reports, 0.0)
