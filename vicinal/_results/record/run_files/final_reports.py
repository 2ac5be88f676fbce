"""Write and read ``accounts.jsonl``, which holds each agent's final report: its result and message counters.

The file has one JSON line per agent, sorted by id, with the raw output of
``vicinal.node._process.agent_reports.build_final_report``. A later check of the run uses this file and the
record instead of trusting the stored verdict.
"""

import json
import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from vicinal._base.system.atomic_files import replace_atomically
from vicinal._results.record.run_files.files import encode_json_fast
from vicinal.errors import UserError

if TYPE_CHECKING:
    from pathlib import Path

REPORTS_FILE = "accounts.jsonl"
# The key of a simulated async agent's first measurements, if they changed before the record's first sample.
START_VALUES = "start_values"
# The key under which the first report holds those of the agents that have none, because they departed.
DEPARTED_START_VALUES = "departed_start_values"
# The fields that an agent's final report must have for the run to be evaluated, with their types.
_REQUIRED_FIELDS: Mapping[str, type] = {
    "agent": str,
    "result": dict,
    "rounds": int,
    "epoch": int,
    "absent": dict,
    "received": int,
    "heard_from": dict,
    "rejected": dict,
}


def write_final_reports(directory: Path, reports: Mapping[str, Mapping[str, object]]) -> None:
    """Write the final reports of all agents atomically.

    A number that is not finite, such as a residual that was never computed, becomes null.

    Raises:
        OSError: if they cannot be written.
    """
    with replace_atomically(directory / REPORTS_FILE) as temporary, temporary.open("wb") as file:
        for agent in sorted(reports):
            report = reports[agent]
            line = (
                encode_json_fast(report) or json.dumps(_replace_non_finite(report), allow_nan=False).encode()
            )
            file.write(line + b"\n")


def read_final_reports(
    directory: Path, agents: Sequence[str], *, some: bool = False
) -> dict[str, dict[str, Any]]:
    """Return the final report of each agent, sorted by id.

    Args:
        directory: the run directory.
        agents: the agents whose reports are expected.
        some: allow missing reports, and skip those of agents that ended without a result.

    Raises:
        UserError: if the file is unreadable, malformed or incomplete, naming the line or the agent.
    """
    reports = read_all_final_reports(directory, agents, some=some)
    return {agent: report for agent, report in reports.items() if report["result"] is not None}


def read_all_final_reports(
    directory: Path, agents: Sequence[str], *, some: bool
) -> dict[str, dict[str, Any]]:
    """Read the agents' final reports from ``accounts.jsonl``. Unlike ``read_final_reports``, keep the reports
    of agents that ended without a result.
    """
    path = directory / REPORTS_FILE
    try:
        lines = path.read_text("utf-8").splitlines()
    except OSError as error:
        raise UserError(f"{path}: {error.strerror}; expected the agents' final reports") from None
    except UnicodeDecodeError:
        raise UserError(f"{path}: not UTF-8; expected one line of JSON per agent") from None
    needed: dict[str, Any] = {**_REQUIRED_FIELDS, "result": dict | None if some else dict}
    reports: dict[str, dict[str, Any]] = {}
    for number, line in enumerate(lines, 1):
        try:
            report = json.loads(line)
        except ValueError as error:
            raise UserError(f"{path}: line {number}: not JSON: {error}") from None
        if not isinstance(report, dict) or not all(
            name in report and isinstance(report[name], kind) for name, kind in needed.items()
        ):
            raise UserError(f"{path}: line {number}: expected a report with {', '.join(_REQUIRED_FIELDS)}")
        reports[report["agent"]] = report
    if set(reports) != set(agents) and not (some and set(reports) <= set(agents)):
        missing, unexpected = sorted(set(agents) - set(reports)), sorted(set(reports) - set(agents))
        problem = (
            f"no report from {', '.join(missing[:5])}"
            if missing
            else f"an unexpected report from {', '.join(unexpected[:5])}"
        )
        raise UserError(f"{path}: {problem}; expected one line for each of the {len(agents)} agents")
    return {agent: reports[agent] for agent in sorted(reports)}


def _replace_non_finite(value: object) -> object:
    """Recursively replace NaN and infinities, which JSON cannot represent, with None."""
    match value:
        case float() if not math.isfinite(value):
            return None
        case dict():
            return {key: _replace_non_finite(item) for key, item in value.items()}
        case list() | tuple():
            return [_replace_non_finite(item) for item in value]
    return value
