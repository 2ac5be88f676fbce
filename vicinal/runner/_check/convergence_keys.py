"""Choose the numbers on convergence in ``result.json`` that ``vicinal check`` can recompute."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from vicinal._functions.answer_check import CONVERGENCE_MEASURES
from vicinal._results.record.damage import describe_missing_record
from vicinal._results.record.measurements.costs import has_costs
from vicinal._results.record.recording.failed_record import FAILED_RECORD_REASON
from vicinal._results.record.run_files.directory import is_written_before, read_meta
from vicinal._results.record.run_files.timeline import read_virtual_start

if TYPE_CHECKING:
    from vicinal._results.judge.recorded_run import RecordedRun

# Earlier versions counted in other ways, or read the seconds of several components on one clock.
_FIRST_VERSION_WITH_SAME_COUNTS = (0, 8)
_FIRST_VERSION_WITH_SAME_SECONDS = (0, 9)


def list_convergence_keys(recorded_run: RecordedRun) -> list[str]:
    """Return the keys on convergence that the run's version has computed as this one does."""
    if is_written_before(read_meta(recorded_run.directory), _FIRST_VERSION_WITH_SAME_COUNTS):
        return []
    if recorded_run.whole._expected is not None:
        return ["error", *CONVERGENCE_MEASURES]
    if recorded_run.whole.spec.mechanism.name == "consensus":
        return ["rounds_to_tolerance", "rounds_until_settled"]
    return []


def explain_incomparable_key(
    key: str, recorded_run: RecordedRun, stored: Mapping[str, Any], recomputed: Mapping[str, Any]
) -> str | None:
    """Return why one of these keys may differ from its recomputed value in an intact run, or None."""
    directory, answer = recorded_run.directory, recorded_run.whole._expected
    is_computed_answer = answer is not None and isinstance(answer.given, str)
    if is_computed_answer and stored.get("expected", "long") != recomputed.get("expected"):
        return "the function for the expected answer may round differently here"
    if key == "error":
        return None
    if recorded_run._has_failed_record:  # version 0.19 and earlier stored counts nevertheless
        return FAILED_RECORD_REASON
    if describe_missing_record(directory, recorded_run.whole):
        return "the record is missing"
    if key == "bytes_to_tolerance" and not has_costs(directory):
        return "the costs are missing"
    # ``check`` keeps only the rows of the agents that stayed.
    has_whole_record = recorded_run.loaded is recorded_run.whole and not recorded_run.components
    if answer is None:
        return None if has_whole_record else "the network has changed"
    if key != "seconds_to_tolerance":
        return None
    is_older = is_written_before(read_meta(directory), _FIRST_VERSION_WITH_SAME_SECONDS)
    if is_older and len(recomputed["components"]) > 1:
        return "version 0.8 read all components on one clock"
    if recorded_run.mode != "virtual":
        return None if has_whole_record else "real seconds count from the first row, whose agent may be gone"
    has_clock = recorded_run.whole._has_async_agents or read_virtual_start(directory) is not None
    return None if has_clock else "the virtual clock is missing"
