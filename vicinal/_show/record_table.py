"""A run's record as the columns of a table, for data frames and CSV."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.notice import Notice
from vicinal._caller.request.notices import log_notice
from vicinal._results.record.damage import describe_incomplete_record, require_own_record
from vicinal._results.record.measurements import parquet
from vicinal._results.record.measurements.start_rows import START_FILE, read_start_rows
from vicinal._results.record.run_files.directory import read_json_object, read_meta
from vicinal.interface._run_data.record import concatenate_records, sort_rows
from vicinal.interface.plugins import names_async_agents
from vicinal.topologies._sections.key_paths import look_up
from vicinal.topologies.model import DEFAULT_TICK_SECONDS

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.interface._run_data.record import Record


def read_record_columns(
    directory: Path, nodes: Mapping[str, object], *, start: bool = False
) -> dict[str, Any]:
    """Return the whole record of a run, with a list for each column of text and an array for the others.

    Args:
        directory: the run directory.
        nodes: agent id -> what stands for it in the column ``agent``; by default the id.
        start: whether to add what was recorded with the first message, as round -1.
    Raises:
        UserError: if it is not a run directory, or the record is damaged or another run's.
    """
    read_meta(directory)
    record = parquet.read_record(directory)
    require_own_record(directory, record)
    if notice := describe_incomplete_record(directory):
        log_notice(notice)
    # Loading the scenario would build its graph and inputs, only to tell the kind of agents.
    resolved = directory / "resolved.json"
    sections = read_json_object(resolved) if resolved.is_file() else {}
    mechanism = look_up(sections, ("mechanism", "name"))
    has_start_in_chunks = mechanism == "protocol" and not (directory / "result.json").is_file()
    if start and (has_start_in_chunks or (directory / START_FILE).is_file()):
        record = sort_rows(concatenate_records([read_start_rows(directory), record]))
    elif start:
        text = "start=True adds no rows, because only a run of your own function in rounds keeps its start"
        log_notice(Notice("unused-input", text))
    tick = None
    if names_async_agents(mechanism):
        tick = look_up(sections, ("synchrony", "tick")) or DEFAULT_TICK_SECONDS
    return list_record_columns(record, nodes, tick)


def list_record_columns(record: Record, nodes: Mapping[str, object], tick: float | None) -> dict[str, Any]:
    """Return the columns of a record. Async agents have a ``tick``, the seconds between two samples."""
    position: dict[str, Any] = {"epoch": record.epoch, "round": record.round}
    if tick:
        position = {"seconds": np.round(record.round * tick, 9)}
    agents = [nodes.get(agent, agent) for agent in record.agents]
    return {
        "agent": [agents[k] for k in record.agent.tolist()],
        **position,
        "time": record.time,
        "name": [record.names[k] for k in record.name.tolist()],
        "value": record.value,
    }


def read_record_as_lists(directory: Path, nodes: Mapping[str, object]) -> dict[str, list[object]]:
    """Return ``read_record_columns`` with plain Python numbers."""
    columns = read_record_columns(directory, nodes)
    return {name: cells if isinstance(cells, list) else cells.tolist() for name, cells in columns.items()}
