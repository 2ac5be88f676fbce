"""Define the Parquet format of a run's measurements, and convert between ``Record`` and Arrow tables."""

import contextlib
import math
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain, islice
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.system.atomic_files import replace_atomically
from vicinal.errors import VicinalError
from vicinal.interface._run_data.record import Integers, Record, concatenate_records

if TYPE_CHECKING:
    from pathlib import Path

    import pyarrow as pa
    import pyarrow.parquet as pq
    from numpy.typing import NDArray

# The type of each Parquet column, in file order. "category" denotes a dictionary-encoded string column.
SCHEMA: Mapping[str, str] = {
    "run": "category",
    "agent": "category",
    "epoch": "int64",  # increases when the agents restart the computation, such as after state loss
    "round": "int64",
    "time": "float64",  # Unix time in seconds, read from the agent's own clock
    "name": "category",
    "value": "float64",
}
# The number of rows in a Parquet row group, which is the smallest part of a file that can be read alone.
ROW_GROUP_SIZE = 1 << 17
# The Parquet metadata key for ``Record.thinned_from``, the round from which the measurements are downsampled.
_THINNED_FROM = b"vicinal.thinned_from"
# Use Parquet's dictionary encoding only for columns with few values, and its column statistics only for the
# epoch and round. This makes writing twice as fast.
_OPTIONS = {
    "compression": "zstd",
    "use_dictionary": ["run", "agent", "epoch", "round", "name"],
    "write_statistics": ["epoch", "round"],
    "write_page_checksum": True,
}


class RecordError(VicinalError):
    """Raised when a run's measurements cannot be written to disk. The message gives the path and
    the cause.
    """


@contextlib.contextmanager
def atomic_record_file(path: Path) -> Iterator[Path]:
    """Yield a temporary path that replaces ``path`` on success. Convert ``OSError`` to ``RecordError``."""
    try:
        with replace_atomically(path) as temporary:
            yield temporary
    except OSError as error:
        cause = os.strerror(error.errno) if error.errno else error  # shorter than pyarrow's own text
        raise RecordError(f"cannot write {path}: {cause}") from error


def to_arrow_file(path: Path, mode: str = "r") -> Path | pa.NativeFile:
    """Return a path for pyarrow, or the open file if the path is not UTF-8, which pyarrow assumes."""
    import pyarrow as pa

    name = os.fsencode(path)
    return path if name.decode(errors="replace") == str(path) else pa.OSFile(name, mode)


def write_pieces(pieces: Iterable[Record], path: Path, *, undivided: bool = False) -> bool:
    """Write a run's measurements, given in pieces, atomically to one Parquet file. If there are no pieces,
    write nothing and return False.

    With ``undivided``, each piece becomes one row group, which is faster to read as a whole.

    Raises:
        RecordError: if the file cannot be written.
    """
    return _write_tables(map(_to_table, filter(len, pieces)), path, undivided=undivided)


def concatenate_files(sources: Iterable[Path], target: Path) -> None:
    """Write the rows of files from ``write_pieces`` atomically to one file, with the same row groups.

    Raises:
        RecordError, OSError, ValueError: if a source is damaged, or the target cannot be written.
    """
    _write_tables(_read_tables(sources), target, undivided=True)


def _read_tables(paths: Iterable[Path]) -> Iterator[pa.Table]:
    """Yield each row group of the files."""
    for path in paths:
        with open_parquet_file(path) as file:
            for group in range(file.num_row_groups):
                yield file.read_row_group(group, use_threads=False)


def _write_tables(tables: Iterator[pa.Table], path: Path, *, undivided: bool) -> bool:
    import pyarrow as pa
    import pyarrow.parquet as pq

    if (first := next(tables, None)) is None:
        return False
    with (
        atomic_record_file(path) as temporary,
        # Arrow's default pool would keep megabytes for each thread that has written.
        pq.ParquetWriter(
            to_arrow_file(temporary, "w"), first.schema, memory_pool=pa.system_memory_pool(), **_OPTIONS
        ) as writer,
    ):
        for table in chain([first], tables):
            writer.write_table(table, len(table) if undivided else ROW_GROUP_SIZE)
    return True


def open_with_checksums(path: Path, held: pa.NativeFile | None = None) -> pq.ParquetFile:
    """Open any Parquet file, so that reading a page whose checksum is wrong raises ``OSError``.

    Files without checksums, as from earlier versions or pandas, are read as they are. ``held`` is the same
    file, if it is open already; it then stays open.

    Raises:
        OSError, ValueError: if the file is unreadable or is not Parquet.
    """
    import pyarrow.parquet as pq

    try:
        source = to_arrow_file(path.absolute()) if held is None else held
        return pq.ParquetFile(source, page_checksum_verification=True)
    except NotImplementedError as error:  # no checksum covers the types of the columns
        raise ValueError(str(error)) from None


def open_parquet_file(path: Path, held: Mapping[Path, pa.NativeFile] | None = None) -> pq.ParquetFile:
    """Open a file of measurements as a ``pyarrow.parquet.ParquetFile``. If it is among the open files in
    ``held``, it may have been removed since.

    Raises:
        OSError, ValueError: if the file is unreadable, is not Parquet or has other columns.
    """
    file = open_with_checksums(path, held.get(path) if held else None)
    if file.schema_arrow.names != list(SCHEMA):
        raise ValueError(f"{path}: expected the columns {', '.join(SCHEMA)}")
    return file


def read_row_group(file: pq.ParquetFile, group: int) -> Record:
    """Read one row group of an open Parquet file.

    Raises:
        OSError, ValueError: if the data is damaged.
    """
    table = file.read_row_group(group, use_threads=False)
    if not table.num_rows:
        return Record()
    table = table.unify_dictionaries().combine_chunks()
    agents, agent = sorted_codes(table.column("agent").chunk(0))
    names, name = sorted_codes(table.column("name").chunk(0))
    return Record(
        run=str(table.column("run")[0].as_py()),
        agents=agents,
        names=names,
        agent=agent,
        epoch=column_to_numpy(table.column("epoch").chunk(0)),
        round=column_to_numpy(table.column("round").chunk(0)),
        time=column_to_numpy(table.column("time").chunk(0)),
        name=name,
        value=column_to_numpy(table.column("value").chunk(0)),
        thinned_from=read_thinned_from(table.schema),
    )


def release_unused_memory() -> None:
    """Return to the system what Arrow's allocator keeps after reading."""
    import pyarrow as pa

    pa.default_memory_pool().release_unused()


def read_pieces(path: Path, sizes: Iterable[int]) -> Iterator[Record]:
    """Yield the pieces from which ``write_pieces`` has made a file, given their numbers of rows."""
    with open_parquet_file(path) as file:
        groups = (read_row_group(file, k) for k in range(file.num_row_groups))
        for size in sizes:
            yield concatenate_records(list(islice(groups, math.ceil(size / ROW_GROUP_SIZE))))


def read_thinned_from(schema: pa.Schema) -> int | None:
    """Return the ``Record.thinned_from`` that a file's schema states."""
    text = (schema.metadata or {}).get(_THINNED_FROM)
    return None if text is None else int(text)


def column_to_numpy(column: pa.Array) -> NDArray[Any]:
    """Convert an Arrow column to NumPy through its buffer.

    pyarrow's own conversions import pandas if it is installed, which takes half a second.
    """
    # Fall back on pyarrow's conversion for nulls and unexpected types, which files from other tools may have.
    if column.null_count or str(column.type) not in ("int32", "int64", "double"):
        return np.asarray(column)
    values = np.frombuffer(column.buffers()[1], str(column.type), column.offset + len(column))
    return values[column.offset :]


def sorted_codes(column: pa.ChunkedArray) -> tuple[tuple[str, ...], Integers]:
    """Return the sorted strings of a dictionary-encoded column, and each row's index into them.

    Raises:
        ValueError: if the column is of another kind or an index is invalid, which no checksum shows.
    """
    if not hasattr(column, "dictionary"):
        raise ValueError(f"a column of type {column.type}; expected categories")
    strings: list[str] = column.dictionary.to_pylist()
    codes = column_to_numpy(column.indices)
    if codes.size and not 0 <= codes.min() <= codes.max() < len(strings):
        raise ValueError("a row names a category that the file lacks")
    if strings == sorted(strings):  # as vicinal writes them
        return tuple(strings), codes.astype(np.int64)
    order = sorted(range(len(strings)), key=strings.__getitem__)
    rank = np.empty(len(strings), np.int64)
    rank[order] = np.arange(len(strings))
    return tuple(strings[i] for i in order), rank[codes]


def number_column(values: NDArray[np.generic]) -> pa.Array:
    """Build an Arrow column from raw buffers, because pyarrow's usual conversion would import pandas."""
    import pyarrow as pa

    buffers = [None, pa.py_buffer(np.ascontiguousarray(values))]
    return pa.Array.from_buffers(pa.from_numpy_dtype(values.dtype), len(values), buffers)


def category_column(strings: Sequence[str], codes: Integers) -> pa.DictionaryArray:
    """Build a dictionary-encoded Arrow column from the distinct strings and each row's index into them."""
    import pyarrow as pa

    texts = [string.encode() for string in strings]
    ends = np.cumsum([0, *map(len, texts)], dtype=np.int32)
    dictionary = pa.StringArray.from_buffers(len(texts), pa.py_buffer(ends), pa.py_buffer(b"".join(texts)))
    return pa.DictionaryArray.from_arrays(number_column(codes.astype(np.int32)), dictionary)


def nullable_column(values: Sequence[Any], kind: pa.DataType) -> pa.Array:
    """Return ``pyarrow.array(values, kind)``, but for plain numbers and strings without importing pandas."""
    import pyarrow as pa

    plain_types: dict[str, set[type]] = {
        "int64": {int},
        "double": {int, float, np.float64},
        "bool": {bool},
        "string": {str},
    }
    name = str(kind)
    if name not in plain_types or not {type(x) for x in values if x is not None} <= plain_types[name]:
        return pa.array(values, kind)
    data: list[bytes]
    if name == "string":
        texts = [(x or "").encode() for x in values]
        data = [np.cumsum([0, *map(len, texts)], dtype=np.int32).tobytes(), b"".join(texts)]
    else:
        numbers = np.array([0 if x is None else x for x in values], name)
        data = [(np.packbits(numbers, bitorder="little") if name == "bool" else numbers).tobytes()]
    is_valid = np.packbits(np.array([x is not None for x in values], bool), bitorder="little")
    return pa.Array.from_buffers(kind, len(values), [pa.py_buffer(x) for x in (is_valid, *data)])


def _to_table(record: Record) -> pa.Table:
    import pyarrow as pa

    types = {
        "category": pa.dictionary(pa.int32(), pa.string()),
        "int64": pa.int64(),
        "float64": pa.float64(),
    }

    columns = {
        "run": category_column([record.run or ""], np.zeros(len(record), np.int64)),
        "agent": category_column(record.agents, record.agent),
        "epoch": number_column(record.epoch),
        "round": number_column(record.round),
        "time": number_column(record.time),
        "name": category_column(record.names, record.name),
        "value": number_column(record.value),
    }
    metadata = None if record.thinned_from is None else {_THINNED_FROM: str(record.thinned_from)}
    schema = pa.schema([(column, types[kind]) for column, kind in SCHEMA.items()], metadata)
    return pa.Table.from_arrays([columns[column] for column in SCHEMA], schema=schema)
