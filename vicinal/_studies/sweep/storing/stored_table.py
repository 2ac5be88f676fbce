"""Read the table of a stored sweep, also if the sweep was killed before it could write one."""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from vicinal._base.notice import Notice
from vicinal._caller.request.notices import log_notice
from vicinal._results.record.measurements.arrow import nullable_column, open_with_checksums
from vicinal._studies.sweep.options import CELLS_FILE, MANIFEST_FILE, RESULT_FILE
from vicinal._studies.sweep.storing.finished_cells import (
    LINES_KEY,
    count_finished_lines,
    read_finished_cells,
    read_manifest,
    read_requested_runs,
)
from vicinal._studies.sweep.storing.table import build_table, label_rows
from vicinal.errors import UserError

if TYPE_CHECKING:
    from pathlib import Path

    import pyarrow as pa

# These columns tell a run from any other, also from its repetition.
_RUN_COLUMNS = ("cell", "hash", "cpu_seconds")


def read_stored_table(directory: Path) -> pa.Table:
    """Return ``sweep.parquet`` with any edits, or the runs of a later call that has not written that file.

    Raises:
        UserError: if there is no finished run.
    """
    problem = (
        f"{directory}: no readable {RESULT_FILE}; repeat the sweep with this folder as `out` and with "
        "`resume`, to finish or rewrite it"
    )
    table = None
    if (directory / RESULT_FILE).exists():
        try:
            table = open_with_checksums(directory / RESULT_FILE).read()
        except OSError, ValueError:
            raise UserError(problem) from None
    if (newer := _rebuild_table(directory, table)) is not None:
        return newer
    if table is None:
        raise UserError(problem)
    return _fill_kept(table)


def _fill_kept(table: pa.Table) -> pa.Table:
    """Return a table with False in ``kept`` for the runs that raised, which have a gap up to version 0.20."""
    if "kept" not in table.column_names or not table["kept"].null_count:
        return table
    import pyarrow as pa

    kept = nullable_column([bool(x) for x in table["kept"].to_pylist()], pa.bool_())
    return table.set_column(table.column_names.index("kept"), "kept", kept)


def _rebuild_table(directory: Path, written: pa.Table | None) -> pa.Table | None:
    """Return the table of the latest call from ``cells.jsonl``, if that has finished runs since the file."""
    if not ((directory / MANIFEST_FILE).is_file() and (directory / CELLS_FILE).is_file()):
        return None
    try:
        grid, cells = read_requested_runs(read_manifest(directory))
        rows = list(label_rows(read_finished_cells(directory), cells, grid))
    except UserError as error:
        if written is None:
            raise
        _give_notice(f"the output shows {RESULT_FILE}, which may be of an earlier call, because of {error}")
        return None
    has_ended = len(rows) == len(cells)
    if written is None and not rows:
        return None
    if written is not None and not (rows and _is_outdated(written, directory, rows, has_ended=has_ended)):
        if not has_ended and _identify_runs(rows) != _identify_runs(_read_run_columns(written)):
            _give_notice(f"{directory}: the latest call has finished no run; the output shows an earlier one")
        return None
    _give_notice(
        f"{directory}: the sweep has not ended; the output shows {len(rows)} of its {len(cells)} runs"
    )
    return build_table(rows, grid)


def _is_outdated(
    written: pa.Table, directory: Path, rows: Iterable[Mapping[str, Any]], *, has_ended: bool
) -> bool:
    """Return whether runs have finished since a table was written. ``rows`` are those of the latest call."""
    if noted := (written.schema.metadata or {}).get(LINES_KEY):
        return count_finished_lines(directory) > int(noted)
    # Versions up to 0.17 noted nothing, and pandas drops the note.
    if _identify_runs(rows) <= _identify_runs(_read_run_columns(written)):
        return False
    # If the call has all its runs, then either someone has removed rows, or it died just before writing them.
    return (
        not has_ended or (directory / CELLS_FILE).stat().st_mtime > (directory / RESULT_FILE).stat().st_mtime
    )


def _read_run_columns(table: pa.Table) -> list[dict[str, Any]]:
    rows: list[dict[str, Any]] = table.select(
        [x for x in _RUN_COLUMNS if x in table.column_names]
    ).to_pylist()
    return rows


def _identify_runs(rows: Iterable[Mapping[str, Any]]) -> set[tuple[object, ...]]:
    return {tuple(map(row.get, _RUN_COLUMNS)) for row in rows}


def _give_notice(text: str) -> None:
    log_notice(Notice("stored-runs", text))
