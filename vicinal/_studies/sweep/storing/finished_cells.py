"""Store a sweep's progress on disk, so that it can resume after being killed at any time.

``sweep.json`` describes the sweep. ``cells.jsonl`` has one line per finished cell, synced before the next
result is awaited. An incomplete last line is discarded and its cell runs again. ``sweep.parquet`` is built
from these lines and written atomically. A line without a row withdraws the earlier row of its cell.
"""

import contextlib
import itertools
import json
import math
import os
import shlex
import shutil
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from vicinal._base.spelling import choose_spelling, spell_option
from vicinal._base.system.atomic_files import replace_atomically, write_file_durably
from vicinal._base.system.portability import lock_file
from vicinal._base.system.private_folders import is_own_ignore_file, make_private_folder
from vicinal._results.record.measurements.arrow import to_arrow_file
from vicinal._results.record.run_files.directory import advise_writable_out
from vicinal._results.record.run_files.earlier_words import recognise_verdict_case
from vicinal._studies.sweep.options import CELLS_FILE, MANIFEST_FILE, RESULT_FILE
from vicinal._studies.sweep.planning.grid import SweepCell, list_cells
from vicinal._studies.sweep.running.cell import INCONCLUSIVE_KEY, VERDICT_CASE_KEY
from vicinal._studies.sweep.running.own_metrics import TakenMetricName
from vicinal._studies.sweep.storing.table import build_table, label_rows
from vicinal.errors import UserError
from vicinal.node._arrays.array_file import NAME_PATTERN
from vicinal.node._values.typed_json import pack_input, unpack_input

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._studies.sweep.planning.grid import Grid
    from vicinal._studies.sweep.running.cell import MetricsRow

FORMAT = 5  # of a sweep's files. Those of every format can be read.
_FIRST_FORMAT_WITH_IDENTITY = 4
# The key of the table's metadata for the number of lines that ``cells.jsonl`` had when it was written.
LINES_KEY = b"vicinal.finished_lines"
_PACKED_INFINITIES = (pack_input(math.inf), pack_input(-math.inf))  # JSON has no such numbers
_SUMMARY_FILE = "summary.json"
_FIGURES = ("sweep.png", "curves.png")  # which the command writes beside its summary


def read_manifest(directory: Path | None) -> dict[str, Any]:
    """Return the ``sweep.json`` that any version has written in a folder, or {} if there is none."""
    if directory is None or not (path := directory / MANIFEST_FILE).is_file():
        return {}
    try:
        stored = {"format": 1, **json.loads(path.read_text("utf-8"))}
        if stored["format"] not in range(1, FORMAT + 1):
            raise UserError(f"{path}: format {stored['format']}; expected 1 to {FORMAT}: upgrade vicinal")
        subject = "identity" if stored["format"] >= _FIRST_FORMAT_WITH_IDENTITY else "scenario"
        if missing := {"version", subject} - stored.keys():
            raise KeyError(min(missing))
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise UserError(
            f"{path}: not a sweep manifest ({error}); choose another {spell_option('out')}"
        ) from None
    return stored


def read_requested_runs(manifest: Mapping[str, Any]) -> tuple[Grid, list[SweepCell]]:
    """Return the grid and the runs of the latest call that a manifest records."""
    grid = {key: tuple(values) for key, values in manifest.get("grid", {}).items()}
    return grid, list_cells(grid, manifest.get("seeds", ()))


def spell_resuming(directory: Path) -> str:
    """Return the arguments with which a repeated call continues the sweep in a folder."""
    return choose_spelling(
        command=shlex.join(["--out", str(directory), "--resume"]),
        python=f"out={str(directory)!r}, resume=True",
    )


def read_finished_cells(directory: Path) -> dict[SweepCell, MetricsRow]:
    """Return the rows that a sweep's directory holds, if any, without locking it."""
    if not (path := directory / CELLS_FILE).is_file():
        return {}
    with path.open("rb") as lines:
        return parse_finished_cells(lines, path)[0]


def count_finished_lines(directory: Path) -> int:
    """Return the number of complete lines in ``cells.jsonl``. Each change of a row adds one."""
    with (directory / CELLS_FILE).open("rb") as lines:
        return sum(line.endswith(b"\n") for line in lines)


def parse_finished_cells(lines: Iterable[bytes], path: Path) -> tuple[dict[SweepCell, MetricsRow], int]:
    """Parse ``cells.jsonl``, the log of a sweep's finished runs. Return each run's result row, and the total
    length in bytes of the completely written lines.
    """
    done: dict[SweepCell, MetricsRow] = {}
    length = 0
    for number, line in enumerate(lines, 1):
        if not line.endswith(b"\n"):
            break  # the process was killed while writing this line
        try:
            entry = json.loads(line)
            cell = SweepCell(tuple((k, v) for k, v in entry["cell"]), entry["seed"])
            # In format 1, a swept section `a` overwrote a swept key `a.b` that was listed before it, so
            # such a row is not of the values that it names.
            pairs = itertools.combinations((str(key) for key, _ in cell.values), 2)
            if entry["row"] is None:
                done.pop(cell, None)
            elif "format" in entry or not any(key.startswith(f"{later}.") for key, later in pairs):
                done[cell] = _read_row(entry["row"])
        except (ValueError, KeyError, TypeError) as error:
            raise UserError(
                f"{path}, line {number}: not a finished cell ({type(error).__name__}: "
                f"{error}); restore the line, or delete it to run that cell again"
            ) from None
        length += len(line)
    return done, length


def _format_line(cell: SweepCell, row: MetricsRow | None) -> bytes:
    entry = {"format": FORMAT, "cell": [list(pair) for pair in cell.values], "seed": cell.seed, "row": row}
    return json.dumps(entry, allow_nan=False).encode() + b"\n"


def _read_row(stored: Mapping[str, Any]) -> MetricsRow:
    row = dict(stored)
    row |= {name: unpack_input(x) for name, x in row.items() if x in _PACKED_INFINITIES}
    if "kept" in row:  # up to version 0.20, a run that raised has None
        row["kept"] = bool(row["kept"])
    if INCONCLUSIVE_KEY in row and VERDICT_CASE_KEY not in row:
        row[VERDICT_CASE_KEY] = recognise_verdict_case(row[INCONCLUSIVE_KEY])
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
            f"{spell_option('out')} and {spell_option('resume', True)}"
        ) from None


def _is_left_by_failed_start(path: Path) -> bool:
    """Return whether a sweep creates this file before it has written ``sweep.json``."""
    if path.name == CELLS_FILE:
        return path.stat().st_size == 0
    return path.name in (f".{CELLS_FILE}.lock", f".{MANIFEST_FILE}.tmp") or is_own_ignore_file(path)


def _list_derived_files(directory: Path) -> list[Path]:
    """Return the files that a sweep has written besides ``sweep.json`` and ``cells.jsonl``."""
    names = [RESULT_FILE]
    with contextlib.suppress(OSError, ValueError, TypeError):  # there is no summary, or it is the user's
        if {"scenario", "result", "summary"} <= set(json.loads((directory / _SUMMARY_FILE).read_bytes())):
            names += [_SUMMARY_FILE, *_FIGURES]
    inner = (file.relative_to(directory).as_posix() for file in directory.glob("*/*.npy"))
    names += filter(NAME_PATTERN.fullmatch, inner)
    return [directory / name for name in names if (directory / name).is_file()]


class FinishedCells:
    """The stored progress of a sweep. As a context manager, it creates and locks the directory.

    Attributes:
        manifest: the content of ``sweep.json``, if there is one.
        lock_error: the reason why the directory is not locked, if its file system has no locks.
    Raises:
        UserError: if the directory has unrelated contents or another sweep is using it.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.manifest: dict[str, Any] = {}
        self.done: dict[SweepCell, MetricsRow] = {}
        self.lock_error: str | None = None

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
        """Delete the folder of a closed sweep, unless it has a row or anything else."""
        log = self.directory / CELLS_FILE
        own = {log, self.directory / MANIFEST_FILE, self.directory / f".{CELLS_FILE}.lock"}
        own.update(_list_derived_files(self.directory))
        own.update(filter(is_own_ignore_file, self.directory.iterdir()))
        own.update([file.parent for file in own])
        if log.stat().st_size == 0 and own.issuperset(self.directory.rglob("*")):
            shutil.rmtree(self.directory, ignore_errors=True)  # it may be the working folder

    def _open(self, stack: contextlib.ExitStack) -> None:
        directory = self.directory
        try:
            make_private_folder(directory)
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
        self.done, self._length = parse_finished_cells(self._file, directory / CELLS_FILE)
        self.manifest = read_manifest(directory)

    def move_aside(self) -> Path:
        """Move the sweep's own files to a new folder within its directory, and return that folder.

        The rows leave last, so a kill at any moment loses none.
        """
        folders = (self.directory / f"earlier-{number}" for number in itertools.count(1))
        aside = next(folder for folder in folders if not os.path.lexists(folder))
        with report_write_errors(self.directory):
            aside.mkdir()
            for name in (MANIFEST_FILE, CELLS_FILE):  # the log is copied because it holds the lock
                write_file_durably(aside / name, (self.directory / name).read_bytes())
                shutil.copystat(self.directory / name, aside / name)
            for file in _list_derived_files(self.directory):
                target = aside / file.relative_to(self.directory)
                target.parent.mkdir(exist_ok=True)
                shutil.move(file, target)
            self._file.truncate(0)
            os.fsync(self._file.fileno())
        self.done = {}
        self._length = 0
        return aside

    def begin(self, manifest: Mapping[str, Any], outdated: Sequence[SweepCell]) -> None:
        """Withdraw the rows of some cells, and write ``sweep.json``. This must precede ``add``."""
        with report_write_errors(self.directory):
            self._file.truncate(self._length)
        if outdated:
            self._append(b"".join(_format_line(cell, None) for cell in outdated))
        for cell in outdated:
            del self.done[cell]
        self.manifest = {"format": FORMAT, **manifest}
        with (
            report_write_errors(self.directory),
            replace_atomically(self.directory / MANIFEST_FILE) as temporary,
        ):
            temporary.write_bytes(json.dumps(self.manifest, indent=2).encode() + b"\n")

    def add(self, cell: SweepCell, row: MetricsRow) -> None:
        """Append a finished run's parameters and result to ``cells.jsonl``, and sync the file to disk."""
        packed = {name: pack_input(x) if isinstance(x, float) else x for name, x in row.items()}
        self._append(_format_line(cell, packed))
        self.done[cell] = row

    def _append(self, lines: bytes) -> None:
        with report_write_errors(self.directory):
            self._file.write(lines)
            self._file.flush()
            os.fsync(self._file.fileno())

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
