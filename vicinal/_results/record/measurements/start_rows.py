"""Keep what the agents of a protocol function recorded with their first message.

Those rows arrive as round 0, like the rows of the second message, which replace them when the record is
merged. So they are saved beside the record, with its columns. Figures and the page show them as round -1.
"""

import contextlib
from dataclasses import replace
from typing import TYPE_CHECKING

import numpy as np

from vicinal._caller.request.notices import log_notice
from vicinal._results.record.measurements.arrow import open_parquet_file, read_row_group, write_pieces
from vicinal._results.record.measurements.chunks import list_chunks
from vicinal._results.record.measurements.parquet import read_record_files
from vicinal.interface._run_data.record import Record, concatenate_records, select_rows, sort_rows

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.topologies import LoadedScenario

START_FILE = "vicinal-start.parquet"  # a run directory also holds the user's files


def shows_start(loaded: LoadedScenario) -> bool:
    """Return whether the curves of a scenario's runs begin before round 0."""
    return loaded._runs_function and not loaded._has_async_agents


def save_start_rows(directory: Path, unmerged: Record | None = None) -> None:
    """Save the start of a record that is about to be merged, by default from the directory's chunks."""
    rows = _read_round_0(directory) if unmerged is None else unmerged
    write_pieces([_select_replaced_rows(rows)], directory / START_FILE)


def read_start_rows(directory: Path) -> Record:
    """Return the start of a finished or unfinished run as round -1. Merged runs before 0.12 have none."""
    path = directory / START_FILE
    start = read_record_files([path]) if path.is_file() else _select_replaced_rows(_read_round_0(directory))
    if start.unreadable:
        log_notice(f"{path} is damaged, so the curves lack their start; restore it, or repeat the run")
    return replace(start, round=start.round - 1)


def prepend_start(record: Record, directory: Path, loaded: LoadedScenario) -> Record:
    """Return a run's record with its start, if its scenario shows one."""
    if not (shows_start(loaded) and len(start := read_start_rows(directory))):
        return record

    def prepend(piece: Record) -> Record:
        own = select_rows(start, np.isin(start.epoch, piece.epoch[piece.round == 0]))
        return sort_rows(concatenate_records([own, piece])) if len(own) else piece

    read_pieces = record._read_pieces
    pieces = None if read_pieces is None else lambda: map(prepend, read_pieces())
    return replace(prepend(record), unreadable=record.unreadable, _read_pieces=pieces)


def _select_replaced_rows(unmerged: Record) -> Record:
    """Return the first of the rows of round 0 that share an epoch, an agent and a name with a later one."""
    rows = select_rows(unmerged, unmerged.round == 0)
    keys = (rows.epoch * len(rows.agents) + rows.agent) * len(rows.names) + rows.name
    _, firsts, counts = np.unique(keys, return_index=True, return_counts=True)
    return select_rows(rows, firsts[counts > 1])


def _read_round_0(directory: Path) -> Record:
    pieces = []
    for chunk in list_chunks(directory / "telemetry"):
        # Whoever reads the record names a damaged chunk, and a live run may just have joined this one.
        with contextlib.suppress(OSError, ValueError), open_parquet_file(chunk.path) as file:
            for number in range(file.num_row_groups):
                rounds = file.metadata.row_group(number).column(file.schema.names.index("round")).statistics
                if rounds is None or rounds.min == 0:
                    group = read_row_group(file, number)
                    pieces.append(select_rows(group, group.round == 0))
    return concatenate_records(pieces)
