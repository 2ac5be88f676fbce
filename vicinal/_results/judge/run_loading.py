"""Read a finished run from its directory. Refuse files that are incomplete or belong to another run."""

from collections.abc import Collection
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import networkx as nx

from vicinal._caller.request import limits as _limits
from vicinal._caller.request.notices import log_notice
from vicinal._results.judge.components import group_members, valid_reports
from vicinal._results.judge.recorded_run import RecordedRun
from vicinal._results.judge.split_runs import find_agents_without_result, restrict_run_to_agents, split_run
from vicinal._results.judge.stored_answer import with_final_answer
from vicinal._results.record.damage import describe_missing_record, require_own_record
from vicinal._results.record.measurements import parquet as record
from vicinal._results.record.measurements.sorted_scan import count_rows
from vicinal._results.record.recording.failed_record import has_failed_record
from vicinal._results.record.run_files import final_reports
from vicinal._results.record.run_files.directory import (
    is_written_before,
    read_json_object,
    read_meta,
    refuse_deviation_output,
)
from vicinal._results.record.run_files.stored_arrays import open_stored_arrays
from vicinal._results.record.run_files.stored_code import (
    explain_unloadable_code,
    load_for_display,
    load_with_code,
)
from vicinal._results.record.run_files.stored_notices import read_stored_notices
from vicinal.errors import UserError
from vicinal.interface.errors import format_name_list

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.interface._run_data.record import Record
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario

# Earlier versions judged an answer by the range of whole inputs only.
_FIRST_VERSION_WITH_FIELDS = (0, 24)


def load_recorded_run(directory: Path, *, code: bool = True) -> RecordedRun:
    """Load a finished run from its directory.

    With ``code=False``, use data stored with the run instead of executing the user's Python code. That
    also happens if the scenario needs code that the run has not stored.

    Raises:
        UserError: if the directory is missing, incomplete, still being written or in an unknown format, if
            the run failed, or if the files belong to different runs. The message names the file.
    """
    meta = read_meta(directory)
    result = _read_result_file(directory)
    lost_code = explain_unloadable_code(directory) if code else None
    loaded = load_with_code(directory) if code and not lost_code else load_for_display(directory)
    if not loaded._was_stored_with(meta.get("hash")):
        raise UserError(
            f"{directory / 'resolved.json'}: hash {loaded.hash[:12]}; expected that of meta.json, "
            f"{str(meta.get('hash'))[:12]}: not the scenario that was run"
        )
    _limits.require_within_limits(
        loaded, _limits.ExecutionMode("check", rows=count_rows(record.list_record_files(directory)))
    )
    may_lack_record = has_failed_record(read_stored_notices(result))
    recorded = _read_record(directory, loaded, may_lack_record)
    departed = _read_departures(directory, result)
    may_lose = bool(departed) or loaded.spec.recovery.on_down == "continue"
    if loaded._runs_function and is_written_before(meta, _FIRST_VERSION_WITH_FIELDS):
        loaded = loaded._with_expected(counts_fields=False)
    if may_lose:
        loaded = with_final_answer(directory, loaded)
    # Async agents that were down at the end have no report, and the others still count as one network.
    reports = final_reports.read_all_final_reports(
        directory, loaded.agents, some=may_lose or loaded._has_async_agents
    )
    _require_reports_behind_result(directory, result, reports)
    if loaded._runs_function:
        open_stored_arrays(loaded.resolved(), directory)
        for report in reports.values():
            if report["result"] is not None:
                report["result"] = open_stored_arrays(report["result"], directory)
    run = str(meta.get("run"))
    mode = str(result.get("mode"))
    recorded_run = RecordedRun(directory, run, mode, loaded, loaded, loaded.rules, reports, recorded)
    recorded_run = replace(recorded_run, _has_failed_record=may_lack_record, _lost_code=lost_code)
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


def _read_record(directory: Path, loaded: LoadedScenario, may_lack_record: bool) -> Record:
    recorded = record.read_record(directory)
    if recorded.unreadable:
        problem = "not Parquet, or truncated or damaged"
        raise UserError(f"{recorded.unreadable[0]}: {problem}; expected a complete record")
    require_own_record(directory, recorded)
    if loaded.spec.record.every and not (may_lack_record or (directory / "telemetry.parquet").exists()):
        chunk_folder = directory / "telemetry"
        if not chunk_folder.is_dir():
            if loaded.family.may_skip_measurements(loaded.rules) and not len(recorded):
                if notice := describe_missing_record(directory, loaded):
                    log_notice(notice)
                return recorded
            raise UserError(f"{directory / 'telemetry.parquet'}: missing; expected the record of the run")
    return recorded
