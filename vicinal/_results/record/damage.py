"""Notice that a run's large files are missing, damaged or another run's, by what its other files say."""

from typing import TYPE_CHECKING

from vicinal._base.notice import Notice, case_of
from vicinal._caller.request.notices import is_ignored
from vicinal._results.record.measurements.costs import COSTS_FILE, has_costs
from vicinal._results.record.measurements.parquet import list_record_files
from vicinal._results.record.run_files.directory import is_written_before, read_json_object, read_meta
from vicinal._results.record.run_files.stored_code import load_for_display
from vicinal._results.record.run_files.stored_notices import read_stored_notices
from vicinal.errors import UserError

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.interface._run_data.record import Record
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario

_FIRST_VERSION_WITH_COSTS = (0, 6)


def require_own_record(directory: Path, record: Record) -> None:
    """Raise ``UserError`` if the record that was read from a run's directory is damaged, or another run's."""
    if record.unreadable:
        raise UserError(
            f"{record.unreadable[0]}: not a valid Parquet record; the file is truncated or damaged, so "
            "restore it or repeat the run"
        )
    run = read_meta(directory).get("run")
    if record.run not in (None, run):
        raise UserError(
            f"{directory / 'telemetry.parquet'}: belongs to run {record.run}; expected {run}, as in meta.json"
        )


def describe_incomplete_record(directory: Path) -> str | None:
    """Return a notice for whoever reads the record of a finished run, if it lacks rows or is missing."""
    if not (directory / "result.json").is_file():
        return None
    try:
        notices = read_stored_notices(read_json_object(directory / "result.json"))
    except UserError:  # the record can be read without it, and whoever needs the result reports the damage
        notices = []
    for cause in notices:
        if (case := case_of(cause)) in ("failed-record", "lost-rows"):
            text = f"{directory} has an incomplete record; the run reported: {cause}"
            notice = Notice("incomplete-record", text, case)
            if not is_ignored(load_for_display(directory), notice):
                return notice
    return describe_missing_record(directory)


def describe_missing_record(directory: Path, loaded: LoadedScenario | None = None) -> str | None:
    """Return a notice if a finished run has recorded something, but its directory has no record.

    ``loaded`` is the run's scenario, if the caller has it.
    """
    if list_record_files(directory) or not (directory / "result.json").is_file():
        return None
    result = read_json_object(directory / "result.json")
    if "recorded_names" in result:
        has_recorded = bool(result["recorded_names"])
    else:
        loaded = loaded or load_for_display(directory)
        # Consensus may record nothing, but then it has no count either.
        has_count = result.get("mechanism") == "consensus" and result.get("rounds_to_tolerance") is not None
        may_skip = not loaded.spec.record.every or loaded.family.may_skip_measurements(loaded.rules)
        has_recorded = has_count or not may_skip
    if not has_recorded:
        return None
    return (
        f"{directory / 'telemetry.parquet'} is missing, so what the run has recorded is left out; restore "
        "the file, or repeat the run"
    )


def describe_missing_costs(directory: Path) -> str | None:
    """Return a notice if a finished run of a protocol function should have its costs, but has none."""
    if has_costs(directory) or not (directory / "result.json").is_file():
        return None
    if read_json_object(directory / "result.json").get("mechanism") != "protocol":
        return None
    records = read_json_object(directory / "resolved.json").get("record", {}).get("every", 1)
    if not records or is_written_before(read_meta(directory), _FIRST_VERSION_WITH_COSTS):
        return None
    return (
        f"{directory / COSTS_FILE} is missing, so what the function sent is unknown; restore the file, or "
        "repeat the run"
    )
