"""Turn the agents' logs of what they sent into ``costs.parquet``, in whichever mode they ran."""

import functools
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any

from vicinal._base.spelling import spell_option
from vicinal._results.record.measurements.costs import add_up_costs, write_costs_by_agent
from vicinal._results.record.measurements.parquet import RecordError
from vicinal.node.protocol._measuring.cost_spans import split_packed_rows
from vicinal.node.protocol._measuring.send_log import find_first_stray_message, unpack_costs

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._results.judge.components import Reports
    from vicinal._results.record.recording.temporary_record import TemporaryRecord
    from vicinal.interface._run_data.record import Integers
    from vicinal.node.protocol._measuring.send_log import SendLog

_REPORT_KEYS = ("costs", "stray_message", "snapshot_notices")
# Many agents have the same costs. Up to this many rounds, their rows are small enough to be cached.
_MAX_CACHED_ROUNDS = 10_000


def save_logged_costs(
    logs: Mapping[str, SendLog],
    directory: Path | None,
    warn: Callable[[str], None],
    temporary: TemporaryRecord | None = None,
) -> None:
    """Write the costs of a protocol function that ran in this process, unless there is no directory. A
    ``temporary`` record gets their totals instead.
    """
    if directory is None or not (agents := [i for i in sorted(logs) if logs[i].has_costs]):
        return

    def split_rows() -> Iterator[tuple[str, Integers]]:
        return ((i, rows) for i in agents for rows in logs[i].split_costs())

    if temporary is None:
        _write_rows(split_rows(), directory, warn)
    else:
        temporary.costs = add_up_costs(split_rows)


def take_reported_logs(
    reports: Reports, departed: Collection[str], directory: Path | None, warn: Callable[[str], None]
) -> Reports:
    """Write the costs and give the notice that agents in other processes have reported. Return the reports
    without these entries, which are not stored twice.

    Args:
        departed: the agents that have left or died. Their costs count only if no new epoch followed.
        directory: where to write the costs, or None.
    """
    if not any(key in report for report in reports.values() for key in _REPORT_KEYS):
        return reports
    if notice := find_first_stray_message(_read_stray_message(reports[agent]) for agent in sorted(reports)):
        warn(notice)
    last_epoch = max(report["epoch"] for report in reports.values())
    counted = {i: x for i, x in reports.items() if i not in departed or x["epoch"] == last_epoch}
    if directory is not None and any("costs" in report for report in counted.values()):
        _write_rows(_unpack_reported_costs(counted), directory, warn)
    return {i: {k: x for k, x in report.items() if k not in _REPORT_KEYS} for i, report in reports.items()}


def _read_stray_message(report: Mapping[str, Any]) -> tuple[int, str] | None:
    match report.get("stray_message"):
        case (int(round_), str(notice)):
            return round_, notice
    return None


def _unpack_reported_costs(reports: Reports) -> Iterator[tuple[str, Integers]]:
    """Yield each agent's rows, in pieces. Raise RecordError if they are missing or malformed."""
    unpack = functools.lru_cache(maxsize=16)(unpack_costs)
    for agent, report in sorted(reports.items()):
        if report.get("costs") is None:
            raise RecordError(
                f"those of agent {agent} are too long for the room in its report; "
                f"{spell_option('virtual', True)} would give them"
            )
        packed, rounds = str(report["costs"]), report["rounds"]
        try:
            if rounds <= _MAX_CACHED_ROUNDS:
                yield agent, unpack(packed, rounds)
            else:
                yield from ((agent, rows) for rows in split_packed_rows(packed, rounds))
        except ValueError as error:
            raise RecordError(f"those of agent {agent} are malformed: {error}") from None


def _write_rows(rows: Iterable[tuple[str, Integers]], directory: Path, warn: Callable[[str], None]) -> None:
    try:
        write_costs_by_agent(directory, rows)
    except RecordError as error:
        warn(f"the costs were not saved: {error}")
