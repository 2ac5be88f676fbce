"""Write and read a run's record: the Parquet table of the measurements that agents report in each round.

During a run, measurements go to self-contained files in the folder ``telemetry`` (see ``chunks``).
``merge_chunks`` combines them into ``telemetry.parquet``, and ``read_record`` accepts both forms. The table
is in long format, with one row per agent, round and measurement. Merged records of the same scenario and seed
are identical except for the columns ``run`` and ``time``.
"""

import contextlib
import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._base.system.portability import sync_directory
from vicinal._results.record.journal.trace_file import append_trace
from vicinal._results.record.measurements import downsampling
from vicinal._results.record.measurements.arrow import (
    SCHEMA,
    RecordError,
    atomic_record_file,
    concatenate_files,
    open_parquet_file,
    read_pieces,
    to_arrow_file,
    write_pieces,
)
from vicinal._results.record.measurements.batch import record_from_batches
from vicinal._results.record.measurements.chunks import ChunkJoiner, list_chunks, remove_replaced_chunks
from vicinal._results.record.measurements.sorted_scan import SortedScan, count_rows, read_all_rows
from vicinal.interface._run_data.record import Integers, Record, Vector, sort_rows

if TYPE_CHECKING:
    import pyarrow as pa

    from vicinal._results.record.measurements.batch import TelemetryBatch
    from vicinal._results.record.measurements.sorted_scan import HeldFiles

__all__ = [
    "CHUNK_ROWS",
    "MERGE_ROWS",
    "SCHEMA",
    "ChunkWriter",
    "Integers",
    "Record",
    "RecordError",
    "Vector",
    "merge_chunks",
    "read_record",
    "read_record_files",
    "write_table",
]

# The number of measured values (table rows) to buffer before writing a Parquet file. That many take about 2
# MB in memory and 10 ms to write.
CHUNK_ROWS = 50_000
# The approximate number of rows that are sorted in memory at a time, at about 200 bytes per row.
MERGE_ROWS = 300_000
# If a run has more rows of measurements than this, only a sample is loaded for evaluation, figures and the
# web page.
_SAMPLE_ABOVE = 1_000_000
# A reader keeps at most this many chunks open. Only earlier versions wrote more, and they joined none.
_MAX_HELD_FILES = 100


class ChunkWriter:
    """Writer that buffers batches of measurements and saves them as numbered Parquet files (chunks) in
    ``<directory>/telemetry``. It joins older files, so that they stay few.

    Call ``append`` and ``take`` from one thread. ``write`` may run in another, one call at a time.

    Args:
        directory: the run directory, which must exist.
        run: the run id, stored in every row.
        limit: number of buffered rows at which ``append`` flushes. None leaves flushing to the caller.
        joins_in_background: whether to join files in other threads. The caller must then call ``close``.

    Raises:
        RecordError: if the telemetry folder cannot be created.
    """

    def __init__(
        self,
        directory: str | os.PathLike[str],
        run: str,
        limit: int | None = CHUNK_ROWS,
        *,
        joins_in_background: bool = False,
    ) -> None:
        self.run = run
        self.limit = limit
        self.rows = 0  # buffered rows
        self.parts = 0  # chunks written by this writer
        self._batches: list[TelemetryBatch] = []
        self._folder = Path(directory) / "telemetry"
        try:
            self._folder.mkdir(exist_ok=True)
            # A restarted recorder must not overwrite the earlier Parquet files, so continue their numbering.
            numbers = [chunk.last for chunk in list_chunks(self._folder)]
        except OSError as error:
            raise RecordError(f"cannot record in {self._folder}: {error.strerror or error}") from error
        self.next_number = max(numbers, default=-1) + 1
        self._joiner = ChunkJoiner(self._folder, in_background=joins_in_background)

    def append(self, batch: TelemetryBatch) -> None:
        """Buffer a batch of measurements. Write the buffer to disk once it holds at least ``limit`` rows.

        Raises:
            RecordError: if the flush fails.
        """
        if batch.value_count or batch._trace:
            self._batches.append(batch)
            self.rows += batch.value_count
            if self.limit is not None and self.rows >= self.limit:
                self.flush()

    def take(self) -> list[TelemetryBatch]:
        """Return the buffered batches for ``write`` and clear the buffer."""
        batches = self._batches
        self._batches = []
        self.rows = 0
        return batches

    def write(self, batches: Sequence[TelemetryBatch]) -> Path | None:
        """Write batches of measurements atomically to the next numbered Parquet file. Return its path, or
        None if there are no batches.

        Raises:
            RecordError: naming the path and the cause (no space, read-only, ...).
        """
        self._write_trace([line for batch in batches for line in batch._trace])
        batches = [batch for batch in batches if not batch._trace]
        return self._write_record(record_from_batches(self.run, batches)) if batches else None

    def _write_trace(self, lines: Sequence[str]) -> None:
        try:
            append_trace(self._folder.parent, lines)
        except OSError as error:
            raise RecordError(f"cannot write the trace in {self._folder.parent}: {error.strerror}") from error

    def _write_record(self, record: Record) -> Path:
        path = self._folder / f"part-{self.next_number:05d}.parquet"
        write_pieces([record], path)
        self.next_number += 1
        self.parts += 1
        self._joiner.join_if_due()
        return path

    def _write_merged(self, record: Record) -> None:
        """Write all of a run's sorted measurements directly to ``telemetry.parquet``, so that no files
        need to be merged later.
        """
        write_pieces([record], self._folder.with_suffix(".parquet"), undivided=True)
        if not any(self._folder.iterdir()):
            self._folder.rmdir()

    def flush(self) -> Path | None:
        """Write all buffered measurements to one new Parquet file."""
        return self.write(self.take())

    def close(self) -> None:
        """Stop joining files. This does not flush."""
        self._joiner.close()


class SortedChunks:
    """Follows the chunks of a run that writes its rounds in order, to merge them without sorting them."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._sizes: dict[Path, int] = {}
        self._downsampler = downsampling.Downsampler()
        self._last_round = -1
        self._is_in_order = True

    def add(self, path: Path, chunk: Record) -> None:
        """Note a chunk that has been written. Its rows are sorted, and belong to the only epoch."""
        self._is_in_order &= int(chunk.round[0]) > self._last_round
        if self._is_in_order:
            self._downsampler.add(chunk)
        self._last_round = int(chunk.round[-1])
        self._sizes[path] = len(chunk)

    def merge(self, *, thin: bool) -> Record | None:
        """Do the work of ``merge_chunks``. Return the thinned record, or the sample of a long complete one.

        Chunks that share a round, are damaged or cannot be merged here are left to ``merge_chunks``, which
        names any trouble.
        """
        if not (self._sizes and self._is_in_order):
            return None
        target = self._directory / "telemetry.parquet"
        sample = self._downsampler.finish()
        try:
            chunks = list_record_files(self._directory)
            if thin:
                write_pieces([sample], target)
            elif chunks == list(self._sizes):  # none has been joined
                concatenate_files(chunks, target)
            else:
                return None
            _remove_merged_chunks(self._directory, [path for path in chunks if path != target])
        except RecordError, OSError, ValueError:
            return None
        if thin:
            return sample
        sizes = list(self._sizes.values())
        return _link_to_all_rows(sample, target, sizes) if sum(sizes) > _SAMPLE_ABOVE else None


def read_record(run_dir: str | os.PathLike[str]) -> Record:
    """Read the measurements of a finished or unfinished run, from ``telemetry.parquet`` and any chunk files
    that have not been merged into it. The rows are those that a merge would keep, in its order. An
    unfinished run of version 0.10 or earlier gives all its rows, so round 0 may appear twice.

    Returns an empty record if there is none. Files that are not Parquet are skipped and named in
    ``Record.unreadable``.
    """
    return _read_as_merged(Path(run_dir), *_hold_record_files(Path(run_dir)))


def _read_as_merged(run_dir: Path, files: Sequence[Path], held: HeldFiles) -> Record:
    record = read_record_files(files, held)
    has_chunks = any(path.name != "telemetry.parquet" for path in files)
    return sort_rows(record) if has_chunks and not _predates_0_11(run_dir) else record


def _predates_0_11(run_dir: Path) -> bool:
    """Return whether a run is from before version 0.11, whose chunks are read with all their rows."""
    from vicinal._results.record.run_files import directory  # the recorder starts without it

    meta = run_dir / "meta.json"
    return meta.is_file() and directory.is_written_before(directory.read_json_object(meta), (0, 11))


def read_record_files(files: Sequence[Path], held: HeldFiles | None = None) -> Record:
    """Read measurements from the given Parquet files only, such as those that a running recorder has written
    since the last poll.

    Invalid files are skipped as in ``read_record``. Without files, the record is empty. ``held`` has those
    of the files that are open already.
    """
    unreadable: list[str] = []
    record = read_all_rows(list(map(Path, files)), unreadable, held)
    return replace(record, unreadable=tuple(unreadable))


def read_downsampled_record(run_dir: Path) -> Record:
    """Read a run's measurements like ``read_record``, but downsample them if there are many. The files do not
    change.
    """
    files, held = _hold_record_files(run_dir)
    if count_rows(files, held) <= _SAMPLE_ABOVE:
        return _read_as_merged(run_dir, files, held)
    scan = SortedScan(files, MERGE_ROWS, held)
    try:
        sample = downsampling.downsample(scan)
    except FileNotFoundError:  # the run has just ended, and its chunks have been merged
        return read_downsampled_record(run_dir)
    pieces = None if sample.thinned_from is None else scan.__iter__
    return replace(sample, unreadable=tuple(scan.unreadable), _read_pieces=pieces)


def _hold_record_files(directory: Path) -> tuple[list[Path], HeldFiles]:
    """List a run's files, and open its chunks, which the recorder may join and remove at any moment."""
    import pyarrow as pa

    while True:
        files = list_record_files(directory)
        held = {}
        for path in files[-_MAX_HELD_FILES:]:
            if path.parent != directory:
                with contextlib.suppress(OSError):  # reading will meet the same error, and name the file
                    held[path] = pa.OSFile(os.fsencode(path.absolute()))
        if files == list_record_files(directory):
            return files, held


def count_recorded_rounds(run_dir: Path) -> int:
    """Return the number of rounds up to the last one in a run's valid files, from their metadata alone."""
    last = -1
    for path in list_record_files(run_dir):
        with contextlib.suppress(OSError, ValueError), open_parquet_file(path) as file:
            for group in range(file.num_row_groups):
                rounds = file.metadata.row_group(group).column(file.schema.names.index("round")).statistics
                if rounds is not None and rounds.has_min_max:
                    last = max(last, rounds.max)
    return last + 1


def is_downsampled_or_short(record: Record) -> bool:
    """Return whether a record can stand in for that of ``read_downsampled_record``."""
    return record.thinned_from is not None or len(record) <= _SAMPLE_ABOVE


def merge_chunks(run_dir: str | os.PathLike[str], *, thin: bool = False) -> Path | None:
    """Merge a finished run's numbered Parquet files (chunks) into one file, ``telemetry.parquet``. Rows are
    sorted by epoch (attempt at the computation), round, agent and measurement name.

    For duplicate rows, the later one is kept. An interrupted merge leaves a readable record and can be
    repeated.

    Args:
        run_dir: the run directory.
        thin: whether to keep only some of the later rounds of a long run, as ``record.thin`` does.

    Returns:
        The merged file, or None if there are no rows.

    Raises:
        RecordError: if the file cannot be written. The chunks are then left unchanged.
    """
    return _merge(Path(run_dir), lambda scan: [downsampling.downsample(scan)] if thin else scan)


def merge_and_sample(directory: Path) -> Record | None:
    """Merge a large record's chunks, and return the result of ``read_downsampled_record`` without reading the
    merged file. Return None if there is nothing to merge, or if the record is too short for a sample.

    Raises:
        RecordError: as for ``merge_chunks``.
    """
    if count_rows(list_record_files(directory)) <= _SAMPLE_ABOVE:
        return None
    downsampler = downsampling.Downsampler()
    sizes: list[int] = []
    unreadable: list[str] = []

    def sample_in_passing(scan: SortedScan) -> Iterator[Record]:
        unreadable.extend(scan.unreadable)
        for piece in filter(len, scan):
            downsampler.add(piece)
            sizes.append(len(piece))
            yield piece

    merged = _merge(directory, sample_in_passing)
    if merged is None or sum(sizes) <= _SAMPLE_ABOVE:
        return None
    return replace(_link_to_all_rows(downsampler.finish(), merged, sizes), unreadable=tuple(unreadable))


def _link_to_all_rows(sample: Record, merged: Path, sizes: Sequence[int]) -> Record:
    """Return a sample that can read the complete record, which was written in pieces of these sizes."""
    pieces = None if sample.thinned_from is None else partial(read_pieces, merged, sizes)
    return replace(sample, _read_pieces=pieces)


def _merge(directory: Path, select: Callable[[SortedScan], Iterable[Record]]) -> Path | None:
    """Replace the chunks by one file with the pieces that ``select`` makes of their sorted rows."""
    target = directory / "telemetry.parquet"
    chunks = [path for path in list_record_files(directory) if path != target]
    if not chunks:
        return target if target.exists() else None
    scan = SortedScan(list_record_files(directory), MERGE_ROWS)
    if not write_pieces(select(scan), target):
        return None
    _remove_merged_chunks(directory, chunks, scan.unreadable)
    return target


def _remove_merged_chunks(directory: Path, chunks: Sequence[Path], unreadable: Sequence[str] = ()) -> None:
    """Remove the chunks whose rows are now in ``telemetry.parquet``, which are all but the unreadable."""
    with (directory / "telemetry.parquet").open("r+b") as file:
        os.fsync(file.fileno())  # or a power cut could take both the chunks and their replacement
    sync_directory(directory)
    folder = directory / "telemetry"
    if not unreadable:
        remove_replaced_chunks(folder)
    for path in [*chunks, *folder.glob(".*part-*.tmp")]:  # a killed recorder leaves temporary files
        if str(path) not in unreadable:
            path.unlink()
    if not any(folder.iterdir()):
        folder.rmdir()


def list_record_files(directory: Path) -> list[Path]:
    """List a run's Parquet files of measurements from oldest to newest: the merged file, then the numbered
    chunks.
    """
    merged = directory / "telemetry.parquet"
    chunks = [chunk.path for chunk in list_chunks(directory / "telemetry")]
    return [merged, *chunks] if merged.exists() else chunks


def write_table(table: pa.Table, path: Path) -> None:
    """Write a pyarrow table to a Parquet file atomically.

    Raises:
        RecordError: if it cannot be written.
    """
    import pyarrow.parquet as pq

    with atomic_record_file(path) as temporary:
        pq.write_table(table, to_arrow_file(temporary, "w"), compression="zstd", write_page_checksum=True)
