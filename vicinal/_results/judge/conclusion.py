"""The last step of every run, with or without a directory: its result, and all notices about it.

A notice that is given here reaches ``run``, sweeps, ``compare`` and the page alike.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._base.notice import Notice, with_name
from vicinal._base.spelling import spell_option
from vicinal._caller.request.notices import describe_fault, describe_forbidden_notices
from vicinal._functions.agent_sample import count_sample, describe_sample
from vicinal._functions.function_mechanism import BareProtocol
from vicinal._functions.measurements import ESTIMATE
from vicinal._results.judge.departures import describe_new_start
from vicinal._results.judge.final_strategies import keep_strategies
from vicinal._results.judge.finite_numbers import describe_not_finite_number
from vicinal._results.judge.result import FORBIDDEN_NOTICES, evaluate_reports
from vicinal._results.judge.tolerance_costs import clear_counts_to_tolerance
from vicinal._results.judge.verdict_summary import list_gap_notices
from vicinal._results.record.journal.trace_file import list_traced_names
from vicinal._results.record.recording.failed_record import has_failed_record
from vicinal.errors import RunFailed
from vicinal.node._async.waiting import describe_reported_waits
from vicinal.node._user_code.source_files import is_bundled
from vicinal.node.protocol._measuring.evidence import (
    FAULTS_CHECK,
    NO_FAULT_STRUCK,
    RUN_FLAWS_KEY,
    UNSTRUCK_FAULTS,
    describe_gap,
)
from vicinal.node.protocol._measuring.long_estimate import HOW_TO_RECORD
from vicinal.node.protocol._measuring.measurement_names import MAX_RECORDED_ENTRIES
from vicinal.topologies._loading.own_code_notices import describe_passed_round_limit

if TYPE_CHECKING:
    from vicinal._caller.request.notices import NoticeCollector
    from vicinal._results.judge.result import Result
    from vicinal._results.judge.run_statistics import RunReports
    from vicinal.interface._run_data.record import Record
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario

_TEXT_TYPES = ("str", "str_")  # Python's texts, and NumPy's


def conclude_run(
    loaded: LoadedScenario,
    run_reports: RunReports,
    record: Record | None,
    precheck_values: Mapping[str, object],
    warn: NoticeCollector | None,
    record_in: Path | None = None,
) -> Result:
    """Evaluate a finished run, and return its result with all notices of the run.

    Args:
        record: the measurements, if the run has any.
        precheck_values: what ``precheck.require_solvable`` returned.
        warn: has the notices so far, and gets those about the result. The result shares its list, and so also
            has later ones. A search passes None for its trials, because listing notices repeats the checks.
        record_in: the folder of the record, if the run has no directory.
    Raises:
        RunFailed: if the reports contradict each other, or a run with a directory has a number that JSON
            cannot store. Without a directory, such a number gives a notice.
    """
    result = evaluate_reports(loaded, run_reports, record, foreseen=precheck_values, record_in=record_in)
    if run_reports.roll.has_idle_faults and result.passed:
        if _has_own_checks(loaded):
            result.numbers[RUN_FLAWS_KEY] = {FAULTS_CHECK: f"nothing was tested: {UNSTRUCK_FAULTS}"}
        elif warn is not None and run_reports.mode == "virtual":  # in processes, the injector has said so
            warn(with_name("not-checked", describe_gap(NO_FAULT_STRUCK)))
    if warn is None:
        return result
    if has_failed_record(warn.notices):
        clear_counts_to_tolerance(result, loaded)
    if run_reports.run_dir is None:
        keep_strategies(result, run_reports.reports)
    for notice in result.notices:
        warn(notice)
    has_own_code = loaded._runs_function or loaded._user_code_paths()
    if has_own_code and (problem := describe_not_finite_number(result.numbers)):
        if run_reports.run_dir is not None:
            raise RunFailed(problem)
        warn(problem)
    result = replace(result, notices=warn.notices)
    has_rows = record is not None and len(record) > 0
    if has_rows and (sample := count_sample(loaded)) and _reads_record(loaded, result):
        warn(describe_sample(sample))
    for notice in _list_outcome_notices(loaded, result, run_reports):
        warn(notice)
    for notice in describe_passed_round_limit(loaded, result.rounds):
        if notice not in warn.notices:
            warn(notice)
    warn.notices.extend(list_outcome_notes(result))
    if reason := describe_fault(loaded, warn.notices) or describe_forbidden_notices(loaded, warn.notices):
        result.numbers[FORBIDDEN_NOTICES] = reason
    return result


def _has_own_checks(loaded: LoadedScenario) -> bool:
    """Return whether a user's agents were given an expected answer or a condition."""
    has_conditions = loaded.rules.get("always") or loaded.rules.get("eventually")
    return isinstance(loaded.family, BareProtocol) and bool(has_conditions or loaded._expected is not None)


def _list_outcome_notices(loaded: LoadedScenario, result: Result, run_reports: RunReports) -> Iterator[str]:
    """Yield what the mechanism, the environment and the runner have to say about an outcome."""
    yield from _describe_omitted_measurements(loaded, result)
    yield from loaded.family._list_run_notices(result)
    yield from list_gap_notices(result)
    yield from loaded.environment._list_result_notices(loaded, result)
    yield from describe_new_start(loaded, result)
    if _has_failed_eventually(loaded, result):
        yield from describe_reported_waits(run_reports.reports)


def _describe_omitted_measurements(loaded: LoadedScenario, result: Result) -> Iterator[str]:
    """Yield a notice for each measurement of a function that neither the record nor the trace holds."""
    if not isinstance(loaded.family, BareProtocol):
        return
    of_agents = result.numbers.get("not_recorded", {})
    if of_agents and result.run_dir is not None:
        traced = list_traced_names(Path(result.run_dir)) - {ESTIMATE}
        of_agents = {name: x for name, x in of_agents.items() if name not in traced or isinstance(x, int)}
    for name, omitted in (of_agents | result.numbers.get("world_not_recorded", {})).items():
        is_too_long = isinstance(omitted, int)
        if name not in of_agents and not is_too_long:
            advice = "a world can record a number or an array"
        elif name == ESTIMATE and "error" in result.numbers:
            advice = "only the return value is judged"
        elif name != ESTIMATE and omitted in _TEXT_TYPES and not loaded.spec.record.trace:
            advice = (
                f"record a number, or keep texts for the page of a run with {spell_option('trace', True)}"
            )
        else:
            advice = "record a number, such as a norm"
        if name == ESTIMATE and is_too_long:
            advice += f"; {HOW_TO_RECORD}"
        if is_too_long:
            description = f"{omitted:,} entries, more than {MAX_RECORDED_ENTRIES:,}"
        else:
            description = f"a value of type {omitted}"
        text = f"record[{name!r}] was left out, because it held {description}; {advice}"
        yield Notice("doubtful-record", text)


def _has_failed_eventually(loaded: LoadedScenario, result: Result) -> bool:
    conditions = result.numbers.get("conditions", ()) if loaded._has_async_agents else ()
    return any(condition["kind"] == "eventually" and condition["flaw"] for condition in conditions)


def _reads_record(loaded: LoadedScenario, result: Result) -> bool:
    """Return whether a run's numbers may come from its record. A bundled mechanism has only these two."""
    if not is_bundled(loaded.family) or isinstance(loaded.family, BareProtocol):
        return True
    may_have_count = "rounds_to_tolerance" in result.numbers and not result.numbers.get("exact")
    return may_have_count or result.numbers.get("observed_rate") is not None


def list_outcome_notes(result: Result) -> list[str]:
    """Return the notes that a mechanism adds to the summary of its outcome."""
    return [Notice("mechanism-caveat", note) for note in result.numbers.get("outcome_notes", ())]
