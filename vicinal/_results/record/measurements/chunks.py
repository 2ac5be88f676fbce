"""List the files in which an unfinished run keeps its measurements, and join them as they accumulate.

Each write makes one numbered chunk, ``part-00042.parquet``. A joined file, ``part-00040-00049.parquet``, has
the rows of a range of chunks in their order. From the moment it appears, the files within its range no longer
count, so a kill during a join neither loses nor doubles a row.
"""

import contextlib
import os
import re
import threading
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import TYPE_CHECKING, NamedTuple

from vicinal._base.system.memory import release_freed_memory
from vicinal._base.system.portability import sync_directory
from vicinal._results.record.measurements import arrow
from vicinal.interface._run_data.record import Record, concatenate_records

if TYPE_CHECKING:
    from pathlib import Path

# Joining begins at this many files. Short runs are spared it, and the live page has time to read new chunks.
_JOIN_FROM = 60
# So many files become one. A row is therefore rewritten once for each tenfold growth of the run.
_JOINED_AT_ONCE = 10
_NAME = re.compile(r"part-([0-9]+)(?:-([0-9]+))?\.parquet")


class Chunk(NamedTuple):
    """A file with the rows of the chunks numbered ``first`` to ``last``. Both are -1 if it has no number."""

    first: int
    last: int
    path: Path


def list_chunks(folder: Path) -> list[Chunk]:
    """List the files that count, from oldest to newest."""
    return _sort_out(folder)[0]


def remove_replaced_chunks(folder: Path) -> None:
    """Remove the files whose rows are also in a joined file."""
    for path in _sort_out(folder)[1]:
        with contextlib.suppress(FileNotFoundError, PermissionError):  # on Windows, a reader may have it open
            path.unlink()


def _sort_out(folder: Path) -> tuple[list[Chunk], list[Path]]:
    """Return the files that count, and those that a joined file has replaced."""
    found = []
    for path in folder.glob("part-*.parquet"):
        match = _NAME.fullmatch(path.name)
        first, last = (int(match[1]), int(match[2] or match[1])) if match else (-1, -1)
        found.append(Chunk(first, last, path))
    current: list[Chunk] = []
    replaced = []
    for chunk in sorted(found, key=lambda chunk: (chunk.first, -chunk.last, chunk.path)):
        if current and 0 <= chunk.last <= current[-1].last:
            replaced.append(chunk.path)
        else:
            current.append(chunk)
    return current, replaced


class ChunkJoiner:
    """Keeps the number of files in a folder of chunks below 100.

    Args:
        in_background: whether each join gets a thread. One of a large record takes minutes.
    """

    def __init__(self, folder: Path, *, in_background: bool) -> None:
        self._folder = folder
        self._in_background = in_background
        self._taken: set[Chunk] = set()  # the files that are being joined, or that could not be
        self._threads: list[threading.Thread] = []
        self._is_closed = False

    def join_if_due(self) -> None:
        """Join some files if there are many. Call this after each new chunk."""
        chunks = list_chunks(self._folder)
        self._taken.intersection_update(chunks)
        if len(chunks) < _JOIN_FROM or not (chosen := self._choose(chunks)):
            return
        self._taken.update(chosen)
        if not self._in_background:
            return self._join(chosen)
        self._threads = [thread for thread in self._threads if thread.is_alive()]
        thread = threading.Thread(target=self._join, args=[chosen], name="join-chunks")
        try:
            thread.start()
        except RuntimeError:  # the limit on threads is reached
            return self._join(chosen)
        self._threads.append(thread)

    def close(self) -> None:
        """Abandon the joins that are under way, and wait for their threads."""
        self._is_closed = True
        for thread in self._threads:
            thread.join()

    def _choose(self, chunks: Sequence[Chunk]) -> Sequence[Chunk]:
        """Return the consecutive files that are most alike in length, so that long ones are rarely copied."""
        rows = (chunks[k : k + _JOINED_AT_ONCE] for k in range(len(chunks) - _JOINED_AT_ONCE + 1))
        candidates = [
            row
            for row in rows
            if row[0].first >= 0
            and self._taken.isdisjoint(row)
            and all(earlier.last + 1 == later.first for earlier, later in pairwise(row))
        ]
        return min(candidates, key=_share_of_longest, default=())

    def _join(self, chunks: Sequence[Chunk]) -> None:
        target = self._folder / f"part-{chunks[0].first:05d}-{chunks[-1].last:05d}.parquet"
        # A failed join leaves its files as they are. A full disk also stops the next chunk, and a damaged
        # file is named by whoever reads the record.
        with contextlib.suppress(OSError, ValueError, arrow.RecordError):
            with arrow.atomic_record_file(target) as temporary:
                arrow.write_pieces(self._read_row_groups(chunks), temporary, undivided=True)
                with temporary.open("rb+") as file:
                    os.fsync(file.fileno())  # or a power cut could take hours of rows with it
            sync_directory(self._folder)
            remove_replaced_chunks(self._folder)
        # Both allocators keep what a thread has freed, and the final merge would come on top of it.
        arrow.release_unused_memory()
        release_freed_memory()

    def _read_row_groups(self, chunks: Sequence[Chunk]) -> Iterator[Record]:
        """Yield the rows of the files, gathered into row groups of the usual size."""
        with contextlib.ExitStack() as stack:
            files = [stack.enter_context(arrow.open_parquet_file(chunk.path)) for chunk in chunks]
            starts = [arrow.read_thinned_from(file.schema_arrow) for file in files]
            thinned_from = min((start for start in starts if start is not None), default=None)
            gathered: list[Record] = []
            for file in files:
                for number in range(file.num_row_groups):
                    if self._is_closed:
                        raise InterruptedError
                    gathered.append(replace(arrow.read_row_group(file, number), thinned_from=thinned_from))
                    if sum(map(len, gathered)) >= arrow.ROW_GROUP_SIZE:
                        yield concatenate_records(gathered)
                        gathered = []
            yield concatenate_records(gathered)


def _share_of_longest(chunks: Sequence[Chunk]) -> float:
    lengths = [chunk.last - chunk.first + 1 for chunk in chunks]
    return max(lengths) / sum(lengths)
