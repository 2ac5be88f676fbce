"""Write and read a run's record: the Parquet table of the measurements that agents report in each round.

During a run, measurements go to self-contained chunks named ``telemetry/part-NNNNN.parquet``. ``merge``
combines them into ``telemetry.parquet``, and ``read`` accepts both forms. The table is in long format, with
one row per agent, round and measurement. Merged records of the same scenario and seed are identical except
for the columns ``run`` and ``time``.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np
from numpy.typing import NDArray

from vicinal.runner.record.files import complete

if TYPE_CHECKING:
    import os

    from vicinal.runner.record.batch import Batch

Vector = NDArray[np.float64]
Integers = NDArray[np.int64]

# Column -> type, in file order. "category" is a dictionary-encoded string column.
SCHEMA: Mapping[str, str] = {
    "run": "category",
    "agent": "category",
    "epoch": "int64",  # increases when the agents restart the computation, such as after state loss
    "round": "int64",
    "time": "float64",  # Unix seconds, the agent's own clock
    "name": "category",
    "value": "float64",
}
# The number of measured values (table rows) to buffer before writing a Parquet file. That many take about 2
# MB in memory and 10 ms to write.
PART_ROWS = 50_000
# The maximum number of measured values (table rows) that `merge` combines into one file. Larger runs keep
# their separate files, because merging sorts in memory and needs about 100 bytes per row.
MERGE_ROWS = 10_000_000


class RecordError(Exception):
    """Raised when a run's measurements cannot be written to disk. The message gives the path and
    the cause.
    """


class ChunkWriter:
    """Writer that buffers batches of measurements and saves them as numbered Parquet files (chunks) in
    ``<directory>/telemetry``.

    Call ``append`` and ``take`` from one thread. ``write`` may run in another, one call at a time.

    Args:
        directory: the run directory, which must exist.
        run: the run id, stored in every row.
        limit: number of buffered rows at which ``append`` flushes. None leaves flushing to the caller.

    Raises:
        RecordError: if the telemetry folder cannot be created.
    """

    def __init__(self, directory: str | os.PathLike[str], run: str, limit: int | None = PART_ROWS) -> None:
        self.run = run
        self.limit = limit
        self.rows = 0  # buffered rows
        self.parts = 0  # chunks written by this writer
        self._batches: list[Batch] = []
        self._folder = Path(directory) / "telemetry"
        try:
            self._folder.mkdir(exist_ok=True)
            # A restarted recorder must not overwrite the earlier Parquet files, so continue their numbering.
            numbers = [int(p.stem[5:]) for p in self._folder.glob("part-*.parquet") if p.stem[5:].isdigit()]
        except OSError as error:
            raise RecordError(f"cannot record in {self._folder}: {error.strerror or error}") from error
        self._next = max(numbers, default=-1) + 1

    def append(self, batch: Batch) -> None:
        """Buffer a batch of measurements. Write the buffer to disk once it holds at least ``limit`` rows.

        Raises:
            RecordError: if the flush fails.
        """
        if batch.rows:
            self._batches.append(batch)
            self.rows += batch.rows
            if self.limit is not None and self.rows >= self.limit:
                self.flush()

    def take(self) -> list[Batch]:
        """Return the buffered batches for ``write`` and clear the buffer."""
        batches, self._batches, self.rows = self._batches, [], 0
        return batches

    def write(self, batches: Sequence[Batch]) -> Path | None:
        """Write batches of measurements atomically to the next numbered Parquet file. Return its path, or
        None if there are no batches.

        Raises:
            RecordError: naming the path and the cause (no space, read-only, ...).
        """
        if not batches:
            return None
        path = self._folder / f"part-{self._next:05d}.parquet"
        write_table(_table(self.run, *_columns(batches)), path)
        self._next += 1
        self.parts += 1
        return path

    def flush(self) -> Path | None:
        """Write all buffered measurements to one new Parquet file."""
        return self.write(self.take())


@dataclass(frozen=True)
class Record:
    """The measurements of a run, as column arrays. Empty if nothing was recorded.

    Attributes:
        run: the run id, or None in an empty record.
        agents: agent ids, ascending.
        names: measurement names, ascending.
        agent, name: indices into ``agents`` and ``names``, one per row.
        epoch, round, time, value: one entry per row.
        unreadable: files that were skipped because they are not valid records.
    """

    run: str | None = None
    agents: tuple[str, ...] = ()
    names: tuple[str, ...] = ()
    agent: Integers = field(default_factory=lambda: np.empty(0, np.int64))
    epoch: Integers = field(default_factory=lambda: np.empty(0, np.int64))
    round: Integers = field(default_factory=lambda: np.empty(0, np.int64))
    time: Vector = field(default_factory=lambda: np.empty(0))
    name: Integers = field(default_factory=lambda: np.empty(0, np.int64))
    value: Vector = field(default_factory=lambda: np.empty(0))
    unreadable: tuple[str, ...] = ()

    def __len__(self) -> int:
        return self.value.size

    @property
    def epochs(self) -> tuple[int, ...]:
        """The epochs in which measurements were recorded, in ascending order. A new epoch begins whenever the
        agents restart the computation.
        """
        return tuple(np.unique(self.epoch).tolist())

    def series(self, name: str, epoch: int | None = None) -> tuple[Integers, Vector, tuple[str, ...]]:
        """Return the values of the measurement ``name`` by round and agent. If the agents restarted the
        computation, ``epoch`` selects the attempt, by default the last.

        Returns:
            The rounds in which any agent recorded it (ascending), the values with shape (rounds, agents), and
                all agents of the record. Missing values are NaN. For duplicate rows, the later one is used.
        """
        mask = self.name == self.names.index(name) if name in self.names else np.zeros(len(self), bool)
        mask &= self.epoch == (self.epoch.max(initial=0) if epoch is None else epoch)
        rounds, position = np.unique(self.round[mask], return_inverse=True)
        values = np.full((rounds.size, len(self.agents)), np.nan)
        values[position, self.agent[mask]] = self.value[mask]
        return rounds, values, self.agents

    def goods(self, name: str) -> tuple[Integers, Vector, tuple[str, ...]]:
        """Return the values of a measurement by round, agent and good. A single good is recorded as ``name``,
        and several goods as ``name.0``, ``name.1`` and so on.

        Returns:
            The rounds, the values with shape (rounds, agents, goods), and the agents. The last axis has
                length 1 for a scalar or missing measurement.
        """
        parts = [name]
        if name not in self.names and f"{name}.0" in self.names:
            parts = []
            while f"{name}.{len(parts)}" in self.names:
                parts.append(f"{name}.{len(parts)}")
        every = [self.series(part) for part in parts]
        rounds = np.unique(np.concatenate([own for own, _, _ in every]))
        values = np.full((rounds.size, len(self.agents), len(parts)), np.nan)
        for k, (own, part, _) in enumerate(every):
            values[np.searchsorted(rounds, own), :, k] = part
        return rounds, values, self.agents

    @property
    def measurements(self) -> tuple[str, ...]:
        """The recorded names, with the entries ``x.0``, ``x.1``, ... of a vector listed once as ``x``."""
        vectors = {name.removesuffix(".0") for name in self.names if name.endswith(".0")}
        return tuple(
            dict.fromkeys(
                stem if (stem := name.rpartition(".")[0]) in vectors else name for name in self.names
            )
        )

    def latest_vectors(self, name: str) -> dict[str, list[float]]:
        """Return each agent's value of a vector measurement, from the last round in which it recorded all
        entries. Agents without such a round are omitted.
        """
        _, values, agents = self.goods(name)
        # known[round, agent] is true if the agent recorded every entry of the vector in that round.
        known = np.asarray(~np.isnan(values).any(axis=2))
        return {
            i: values[own.nonzero()[0][-1], k].tolist()
            for k, i in enumerate(agents)
            if (own := known[:, k]).any()
        }

    def latest(self, name: str) -> dict[str, float]:
        """Return each agent's last recorded value of ``name``."""
        _, values, agents = self.series(name)
        newest: dict[str, float] = {}
        for agent, column in zip(agents, values.T, strict=True):
            known = column[~np.isnan(column)]
            if known.size:
                newest[agent] = float(known[-1])
        return newest


def read(run_dir: str | os.PathLike[str]) -> Record:
    """Read the measurements of a finished or unfinished run, from ``telemetry.parquet`` and any chunk files
    that have not been merged into it.

    Returns an empty record if there is none. Files that are not Parquet are skipped and named in
    ``Record.unreadable``.
    """
    return _read(_files(Path(run_dir)))


def read_files(files: Sequence[Path]) -> Record:
    """Read measurements from the given Parquet files only, such as those that a running recorder has written
    since the last poll.

    Invalid files are skipped as in ``read``. Without files, the record is empty.
    """
    return _read(files)


def merge(run_dir: str | os.PathLike[str]) -> Path | None:
    """Merge a finished run's numbered Parquet files (chunks) into one file, ``telemetry.parquet``. Rows are
    sorted by epoch (attempt at the computation), round, agent and measurement name.

    For duplicate rows, the later one is kept. An interrupted merge leaves a readable record and can be
    repeated.

    Returns:
        The merged file, or None if there are no rows or more than ``MERGE_ROWS``.

    Raises:
        RecordError: if the file cannot be written. The chunks are then left unchanged.
    """
    import pyarrow.parquet as pq

    directory = Path(run_dir)
    target = directory / "telemetry.parquet"
    parts = [path for path in _files(directory) if path != target]
    if not parts:
        return target if target.exists() else None
    broken: set[str] = set()
    rows = 0
    for path in parts:
        try:
            rows += pq.read_metadata(path.absolute()).num_rows
        except (OSError, ValueError):
            broken.add(str(path))
    if not rows or rows > MERGE_ROWS:
        return None
    record = _read(_files(directory))
    columns = (record.name, record.agent, record.round, record.epoch)
    order = np.lexsort(columns)
    keys = np.stack([column[order] for column in columns])
    # If a measurement was recorded more than once, keep the newest copy. It sorts last, because lexsort is
    # stable.
    final = np.append((keys[:, 1:] != keys[:, :-1]).any(axis=0), True)
    keep = order[final]
    table = _table(
        record.run or "",
        (record.agents, record.agent[keep]),
        record.epoch[keep],
        record.round[keep],
        record.time[keep],
        (record.names, record.name[keep]),
        record.value[keep],
    )
    write_table(table, target)
    for path in parts:
        if str(path) not in broken:
            path.unlink()
    if not any((directory / "telemetry").iterdir()):
        (directory / "telemetry").rmdir()
    return target


# A dictionary-encoded string column: the distinct strings, and each row's index into them.
Coded = tuple[Sequence[str], Integers]


def _files(directory: Path) -> list[Path]:
    """List a run's Parquet files of measurements from oldest to newest: the merged file, then the numbered
    chunks.
    """
    merged = directory / "telemetry.parquet"
    return [*([merged] if merged.exists() else []), *sorted((directory / "telemetry").glob("part-*.parquet"))]


def _read(files: Sequence[Path]) -> Record:
    if not files:
        return Record()
    import pyarrow as pa
    import pyarrow.parquet as pq

    tables: list[Any] = []
    unreadable: list[str] = []
    for path in files:
        try:
            table = pq.ParquetFile(Path(path).absolute()).read()
        except (OSError, ValueError):
            table = None
        if table is None or table.column_names != list(SCHEMA):
            unreadable.append(str(path))
        elif table.num_rows:
            tables.append(table)
    if not tables:
        return Record(unreadable=tuple(unreadable))
    table = pa.concat_tables(tables).unify_dictionaries().combine_chunks()
    agents, agent = _sorted_codes(table.column("agent").chunk(0))
    names, name = _sorted_codes(table.column("name").chunk(0))
    return Record(
        run=str(table.column("run")[0].as_py()),
        agents=agents,
        names=names,
        agent=agent,
        epoch=_numbers(table.column("epoch").chunk(0)),
        round=_numbers(table.column("round").chunk(0)),
        time=_numbers(table.column("time").chunk(0)),
        name=name,
        value=_numbers(table.column("value").chunk(0)),
        unreadable=tuple(unreadable),
    )


def _numbers(column: Any) -> NDArray[Any]:
    """Convert an Arrow column to NumPy through its buffer.

    pyarrow's own conversions import pandas if it is installed, which takes half a second.
    """
    # Fall back on pyarrow's conversion for nulls and unexpected types, which files from other tools may have.
    if column.null_count or str(column.type) not in ("int32", "int64", "double"):
        return np.asarray(column)
    whole = np.frombuffer(column.buffers()[1], str(column.type), column.offset + len(column))
    return whole[column.offset :]


def _sorted_codes(column: Any) -> tuple[tuple[str, ...], Integers]:
    words: list[str] = column.dictionary.to_pylist()
    order = sorted(range(len(words)), key=words.__getitem__)
    rank = np.empty(len(words), np.int64)
    rank[order] = np.arange(len(words))
    return tuple(words[i] for i in order), rank[_numbers(column.indices)]


def _columns(batches: Sequence[Batch]) -> tuple[Coded, Integers, Integers, Vector, Coded, Vector]:
    agents: dict[str, int] = {}
    names: dict[str, int] = {}
    pieces: list[tuple[Integers, Integers, Integers, Vector, Integers, Vector]] = []
    for batch in batches:
        n, c = batch.values.shape
        codes = np.array([names.setdefault(name, len(names)) for name in batch.columns], np.int64)
        pieces.append(
            (
                np.full(n * c, agents.setdefault(batch.agent, len(agents)), np.int64),
                np.full(n * c, batch.epoch, np.int64),
                np.repeat(batch.rounds, c),
                np.repeat(batch.times, c),
                np.tile(codes, n),
                batch.values.reshape(-1),
            )
        )
    agent, epoch, round_, time, name, value = (np.concatenate(c) for c in zip(*pieces, strict=True))
    return (list(agents), agent), epoch, round_, time, (list(names), name), value


def _table(
    run: str, agent: Coded, epoch: Integers, round_: Integers, time: Vector, name: Coded, value: Vector
) -> Any:
    import pyarrow as pa

    types = {
        "category": pa.dictionary(pa.int32(), pa.string()),
        "int64": pa.int64(),
        "float64": pa.float64(),
    }

    def array(values: NDArray[Any]) -> Any:
        # Build the Arrow array from raw buffers, because pyarrow's usual conversion would import pandas (see
        # ``_numbers``).
        buffers = [None, pa.py_buffer(np.ascontiguousarray(values))]
        return pa.Array.from_buffers(pa.from_numpy_dtype(values.dtype), len(values), buffers)

    def coded(words: Sequence[str], codes: Integers) -> Any:
        texts = [word.encode() for word in words]
        ends = np.cumsum([0, *map(len, texts)], dtype=np.int32)
        dictionary = pa.StringArray.from_buffers(
            len(texts), pa.py_buffer(ends), pa.py_buffer(b"".join(texts))
        )
        return pa.DictionaryArray.from_arrays(array(codes.astype(np.int32)), dictionary)

    columns = {
        "run": coded([run], np.zeros(value.size, np.int64)),
        "agent": coded(*agent),
        "epoch": array(epoch),
        "round": array(round_),
        "time": array(time),
        "name": coded(*name),
        "value": array(value),
    }
    schema = pa.schema([(column, types[kind]) for column, kind in SCHEMA.items()])
    return pa.Table.from_arrays([columns[column] for column in SCHEMA], schema=schema)


def write_table(table: Any, path: Path) -> None:
    """Write a pyarrow table to a Parquet file atomically.

    Raises:
        RecordError: if it cannot be written.
    """
    import pyarrow.parquet as pq

    try:
        with complete(path) as temporary:
            pq.write_table(table, temporary, compression="zstd")
    except OSError as error:
        raise RecordError(f"cannot write {path}: {error.strerror or error}") from error
