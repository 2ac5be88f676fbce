"""Store a sweep's progress on disk, so that it can resume after being killed at any time.

``sweep.json`` describes the sweep. ``cells.jsonl`` has one line per finished cell, synced before the next
result is awaited. An incomplete last line is discarded and its cell runs again. ``sweep.parquet`` is built
from these lines and written atomically.
"""

import contextlib
import itertools
import json
import math
import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from vicinal._base.spelling import spell_option
from vicinal._base.system.atomic_files import replace_atomically
from vicinal._base.system.portability import lock_file
from vicinal._results.record.measurements.arrow import to_arrow_file
from vicinal._results.record.run_files.directory import advise_writable_out
from vicinal._studies.sweep.options import CELLS_FILE, MANIFEST_FILE, RESULT_FILE
from vicinal._studies.sweep.planning.grid import SweepCell
from vicinal._studies.sweep.running.own_metrics import TakenMetricName
from vicinal._studies.sweep.storing.identity import (
    FORMAT,
    StaleSweep,
    list_changed,
    list_edits,
    list_other_settings,
    merge_identities,
    read_manifest,
)
from vicinal._studies.sweep.storing.table import build_table, label_rows
from vicinal.errors import UserError
from vicinal.node._arrays.array_file import NAME_PATTERN
from vicinal.node._user_code.typed_json import pack_input, unpack_input

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._studies.sweep.planning.grid import Grid
    from vicinal._studies.sweep.running.cell import MetricsRow
    from vicinal._studies.sweep.storing.identity import SweepIdentity

# The key of the table's metadata for the number of lines that ``cells.jsonl`` had when it was written.
LINES_KEY = b"vicinal.finished_lines"
_PACKED_INFINITIES = (pack_input(math.inf), pack_input(-math.inf))  # JSON has no such numbers


def read_finished_cells(directory: Path) -> dict[SweepCell, MetricsRow]:
    """Return the rows that a sweep's directory holds, if any, without locking it."""
    if not (path := directory / CELLS_FILE).is_file():
        return {}
    with path.open("rb") as lines:
        return parse_finished_cells(lines, path)[0]


def count_finished_lines(directory: Path) -> int:
    """Return the number of complete lines in ``cells.jsonl``. Each finished run adds one."""
    with (directory / CELLS_FILE).open("rb") as lines:
        return sum(line.endswith(b"\n") for line in lines)


def parse_finished_cells(lines: Iterable[bytes], path: Path) -> tuple[dict[SweepCell, MetricsRow], int]:
    """Parse ``cells.jsonl``, the log of a sweep's finished runs. Return each run's result row, and the total
    length in bytes of the completely written lines.
    """
    done, length = {}, 0
    for number, line in enumerate(lines, 1):
        if not line.endswith(b"\n"):
            break  # the process was killed while writing this line
        try:
            entry = json.loads(line)
            cell = SweepCell(tuple((k, v) for k, v in entry["cell"]), entry["seed"])
            # In format 1, a swept section `a` overwrote a swept key `a.b` that was listed before it, so
            # such a row is not of the values that it names.
            pairs = itertools.combinations((str(key) for key, _ in cell.values), 2)
            if "format" in entry or not any(key.startswith(f"{later}.") for key, later in pairs):
                done[cell] = _read_row(entry["row"])
        except (ValueError, KeyError, TypeError) as error:
            raise UserError(
                f"{path}, line {number}: not a finished cell ({type(error).__name__}: "
                f"{error}); restore the line, or delete it to run that cell again"
            ) from None
        length += len(line)
    return done, length


def _read_row(stored: Mapping[str, Any]) -> MetricsRow:
    row = dict(stored)
    row |= {name: unpack_input(x) for name, x in row.items() if x in _PACKED_INFINITIES}
    if "kept" in row:  # up to version 0.20, a run that raised has None
        row["kept"] = bool(row["kept"])
    return row


@contextlib.contextmanager
def report_write_errors(directory: Path) -> Iterator[None]:
    """Turn a failure to write a sweep's files, as on a full disk, into a ``UserError``."""
    try:
        yield
    except OSError as error:
        reason = os.strerror(error.errno) if error.errno else error
        raise UserError(
            f"{directory}: cannot be written ({reason}); once it can, repeat the sweep with its folder as "
            f"{spell_option('out')}"
        ) from None


def _is_left_by_failed_start(path: Path) -> bool:
    """Return whether a sweep creates this file before it has written ``sweep.json``."""
    if path.name == CELLS_FILE:
        return path.stat().st_size == 0
    return path.name in (f".{CELLS_FILE}.lock", f".{MANIFEST_FILE}.tmp")


class FinishedCells:
    """The stored progress of a sweep. As a context manager, it locks the directory.

    Args:
        directory: the sweep's directory, created if necessary.
        identity: the result of ``identify_sweep``.
        grid, seeds: the current request, which ``sweep.json`` notes for the readers of an unfinished sweep.
        equivalent_data: the data files whose edits do not keep the sweep from resuming.
        require_fresh: a further check of the stored rows, which is made before anything is written.
    Attributes:
        lock_error: the reason why the directory is not locked, if its file system has no locks.
    Raises:
        StaleSweep: if the directory holds another sweep, or stale runs of this one.
        UserError: if the directory has unrelated contents or another sweep is using it.
    """

    def __init__(
        self,
        directory: Path,
        identity: SweepIdentity,
        grid: Grid,
        seeds: Sequence[int],
        equivalent_data: Sequence[str] = (),
        require_fresh: Callable[[Mapping[SweepCell, MetricsRow]], None] = lambda rows: None,
    ) -> None:
        self.directory = directory
        self.done: dict[SweepCell, MetricsRow] = {}
        self.lock_error: str | None = None
        self._identity = identity.copy()
        self._grid = grid
        self._seeds = seeds
        self._equivalent_data = equivalent_data
        self._require_fresh = require_fresh

    def __enter__(self) -> FinishedCells:
        with contextlib.ExitStack() as stack:
            self._open(stack)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        with report_write_errors(self.directory):  # closing repeats a write that has failed
            self._stack.close()
            if isinstance(error, TakenMetricName):
                self._remove_if_empty()

    def _remove_if_empty(self) -> None:
        """Delete a closed sweep that has no row, so that it does not stand in the way of a corrected call."""
        if (self.directory / CELLS_FILE).stat().st_size > 0:
            return
        for name in (MANIFEST_FILE, CELLS_FILE, f".{CELLS_FILE}.lock"):
            (self.directory / name).unlink(missing_ok=True)
        for file in self.directory.glob("*/*"):
            if NAME_PATTERN.fullmatch(file.relative_to(self.directory).as_posix()):
                file.unlink()
                with contextlib.suppress(OSError):  # it has further files
                    file.parent.rmdir()
        with contextlib.suppress(OSError):  # the user's code has written into it
            self.directory.rmdir()

    def _open(self, stack: contextlib.ExitStack) -> None:
        directory = self.directory
        try:
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            manifest = directory / MANIFEST_FILE
            if not manifest.is_file() and not all(map(_is_left_by_failed_start, directory.iterdir())):
                raise UserError(
                    f"{directory}: is not empty and contains no sweep; choose another {spell_option('out')}"
                )
            self._file = stack.enter_context((directory / CELLS_FILE).open("a+b"))
        except OSError as error:
            raise UserError(
                f"{directory}: cannot be used ({error.strerror}); {advise_writable_out()}"
            ) from None
        try:
            stack.enter_context(lock_file(directory / CELLS_FILE))
        except BlockingIOError, PermissionError:  # network file systems may report a held lock as EACCES
            raise UserError(
                f"{directory}: another sweep is using this directory; wait for it or choose another "
                f"{spell_option('out')}"
            ) from None
        except OSError as error:
            self.lock_error = error.strerror or str(error)
        self._file.seek(0)
        self.done, length = parse_finished_cells(self._file, directory / CELLS_FILE)
        if stored := read_manifest(directory):
            self._continue_sweep(stored)
        self._require_fresh(self.done)
        self._file.truncate(length if self.done else 0)
        self._write_manifest()

    def _continue_sweep(self, stored: Mapping[str, Any]) -> None:
        """Take over a stored sweep. If all its runs have raised an error, an edit may have mended them."""
        data = {name: x for name, x in stored.get("data", {}).items() if name not in self._equivalent_data}
        edits = list_edits({**stored, "data": data}, self._identity, self._grid)
        settings = list_other_settings(stored, self._identity)
        if settings or (edits and any(row["error"] is None for row in self.done.values())):
            raise StaleSweep(self.directory, f"that differs in its {' and '.join([*settings, *edits])}")
        if edits:
            self.done = {}
        else:
            self._identity = merge_identities(stored, self._identity, self._grid)

    def _write_manifest(self) -> None:
        manifest = {**self._identity, "grid": self._grid, "seeds": list(self._seeds)}
        with (
            report_write_errors(self.directory),
            replace_atomically(self.directory / MANIFEST_FILE) as temporary,
        ):
            temporary.write_bytes(json.dumps(manifest, indent=2).encode() + b"\n")

    def list_edited_files(self, fingerprints: Mapping[str, str]) -> list[str]:
        """Return the unlisted files that had other fingerprints when the sweep began, apart from outputs."""
        edited = list_changed(self._identity["unlisted"], fingerprints)
        return [name for name in edited if name not in self._identity.get("outputs", ())]

    def note_outputs(self, names: Iterable[str]) -> None:
        """Store that the runs write these unlisted files, so that a later call does not compare them."""
        if new := set(names).difference(known := self._identity.get("outputs", ())):
            self._identity["outputs"] = sorted({*known, *new})
            self._write_manifest()

    def note_variables_left(self, digests: Mapping[str, list[str]]) -> None:
        """Store what the runs have left in the variables, so that a later call takes it for no edit."""
        if changed := list_changed(self._identity["variables"], digests):
            self._identity["variables_left"] = {label: digests[label] for label in changed}
            self._write_manifest()

    def add(self, cell: SweepCell, row: MetricsRow) -> None:
        """Append a finished run's parameters and result to ``cells.jsonl``, and sync the file to disk."""
        entry = {
            "format": FORMAT,
            "cell": [list(pair) for pair in cell.values],
            "seed": cell.seed,
            "row": {name: pack_input(x) if isinstance(x, float) else x for name, x in row.items()},
        }
        with report_write_errors(self.directory):
            self._file.write(json.dumps(entry, allow_nan=False).encode() + b"\n")
            self._file.flush()
            os.fsync(self._file.fileno())
        self.done[cell] = row

    def rows(
        self, cells: Sequence[SweepCell], grid: Grid, arrays: Mapping[str, Any] | None = None
    ) -> Iterator[MetricsRow]:
        """Yield the parameters, seed and metrics of each finished run, in the order of ``cells``."""
        return label_rows(self.done, cells, grid, arrays)

    def write_parquet(
        self, cells: Sequence[SweepCell], grid: Grid, arrays: Mapping[str, Any] | None = None
    ) -> Path:
        """Write ``sweep.parquet`` with one row per run, and return its path."""
        import pyarrow.parquet as pq

        table = build_table(list(self.rows(cells, grid, arrays)), grid)
        lines = str(count_finished_lines(self.directory))
        table = table.replace_schema_metadata({**(table.schema.metadata or {}), LINES_KEY: lines})
        path = self.directory / RESULT_FILE
        with report_write_errors(self.directory), replace_atomically(path) as temporary:
            pq.write_table(table, to_arrow_file(temporary, "w"), write_page_checksum=True)
        return path
