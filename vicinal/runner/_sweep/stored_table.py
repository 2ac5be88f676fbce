"""Read the table of a stored sweep, also if the sweep was killed before it could write one."""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.node._notice import Notice
from vicinal.runner._record.arrow import open_with_checksums
from vicinal.runner._request.notices import log_notice
from vicinal.runner._sweep.finished_cells import (
    MANIFEST_FILE,
    RESULT_FILE,
    read_finished_cells,
    read_manifest,
)
from vicinal.runner._sweep.grid import list_cells
from vicinal.runner._sweep.table import build_table, label_rows
from vicinal.runner.errors import UserError

if TYPE_CHECKING:
    from pathlib import Path

    import pyarrow as pa


def read_stored_table(directory: Path) -> pa.Table:
    """Return the finished runs of the latest call. Raise ``UserError`` if there are none."""
    problem = f"{directory}: no readable {RESULT_FILE}; repeat the sweep to finish or rewrite it"
    table = None
    if (directory / RESULT_FILE).exists():
        try:
            table = open_with_checksums(directory / RESULT_FILE).read()
        except (OSError, ValueError):
            raise UserError(problem) from None
    if (newer := _rebuild_table(directory, 0 if table is None else table.num_rows)) is not None:
        return newer
    if table is None:
        raise UserError(problem)
    return table


def _rebuild_table(directory: Path, written: int) -> pa.Table | None:
    """Return the table of ``cells.jsonl``, if it has more rows than were ``written`` to the Parquet file."""
    if not (directory / MANIFEST_FILE).is_file():
        return None
    stored = read_manifest(directory / MANIFEST_FILE)
    grid = {key: tuple(values) for key, values in stored.get("grid", {}).items()}
    cells = list_cells(grid, stored.get("seeds", ()))
    if written >= len(cells):
        return None
    rows = list(label_rows(read_finished_cells(directory), cells, grid))
    if written >= len(rows):
        return None
    text = f"{directory}: the sweep has not ended; the figure shows {len(rows)} of its {len(cells)} runs"
    log_notice(Notice("stored-runs", text, advisory=True))
    return build_table(rows, grid)
