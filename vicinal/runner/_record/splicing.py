"""Join Parquet files by copying their encoded rows, which is many times faster than to read and write them.

A file consists of a marker, its pages and a footer. Pages can be copied as they are, but the footer says
where they begin. pyarrow joins footers without moving those positions, so this module does that. A footer
is a tree of numbered fields in Thrift's compact protocol.
"""

from __future__ import annotations

import io
from collections.abc import Sequence
from typing import TYPE_CHECKING

from vicinal.runner._record.arrow import atomic_record_file

if TYPE_CHECKING:
    from pathlib import Path

    import pyarrow.parquet as pq

_MARKER = b"PAR1"  # begins and ends a file
_LENGTH_BYTES = 4  # the footer's length stands between it and the last marker
# The fields that hold a position in the file, each as the field numbers that lead to it in parquet.thrift.
# A record has no page index and no Bloom filter, which would add more.
_POSITION_FIELDS = {
    (4, 5),  # row_groups.file_offset
    (4, 1, 2),  # row_groups.columns.file_offset
    (4, 1, 3, 9),  # row_groups.columns.meta_data.data_page_offset
    (4, 1, 3, 11),  # row_groups.columns.meta_data.dictionary_page_offset
}
# The codes of Thrift's types.
_TRUTH_VALUES, _INTEGERS, _BYTES, _LIST, _STRUCT = (1, 2), (4, 5, 6), 8, 9, 12
_LONG_LIST = 15  # a list of this length or more states its length in further bytes


def splice_files(sources: Sequence[Path], target: Path) -> None:
    """Write the row groups of files from ``write_pieces`` atomically to one file, in the given order.

    Raises:
        RecordError: if a file cannot be read or written.
        ValueError: if a footer is damaged or of an unknown form.
    """
    with atomic_record_file(target) as temporary, temporary.open("wb") as file:
        file.write(_MARKER)
        footers = []
        for source in sources:
            pages, footer = _split_file(source)
            footers.append(_move_footer(footer, file.tell() - len(_MARKER)))
            file.write(pages)
        for later in footers[1:]:
            footers[0].append_row_groups(later)
        without_pages = io.BytesIO()
        footers[0].write_metadata_file(without_pages)
        file.write(without_pages.getvalue().removeprefix(_MARKER))


def _split_file(path: Path) -> tuple[bytes, bytes]:
    """Return a file's pages and its footer."""
    content = path.read_bytes()
    if not content.endswith(_MARKER):
        raise ValueError(f"{path} is no Parquet file")
    end = len(content) - len(_MARKER) - _LENGTH_BYTES
    start = end - int.from_bytes(content[end : end + _LENGTH_BYTES], "little")
    return content[len(_MARKER) : start], content[start:end]


def _move_footer(footer: bytes, distance: int) -> pq.FileMetaData:
    """Return a footer for pages that begin ``distance`` bytes later."""
    import pyarrow as pa
    import pyarrow.parquet as pq

    mover = _FooterMover(footer, distance)
    mover.copy_struct(())
    moved = bytes(mover.copied)
    length = len(moved).to_bytes(_LENGTH_BYTES, "little")
    return pq.read_metadata(pa.BufferReader(_MARKER + moved + length + _MARKER))


class _FooterMover:
    """Copies a footer value by value, and adds a distance to each position in it."""

    def __init__(self, footer: bytes, distance: int) -> None:
        self._source = io.BytesIO(footer)
        self._distance = distance
        self.copied = bytearray()

    def copy_struct(self, path: tuple[int, ...]) -> None:
        """Copy the fields of the struct to which these field numbers lead."""
        number = 0
        while header := self._copy_bytes(1)[0]:
            step, kind = divmod(header, 16)
            number = number + step if step else self._copy_integer() // 2
            if kind not in _TRUTH_VALUES:  # their type is their value
                self._copy_value(kind, (*path, number))

    def _copy_value(self, kind: int, path: tuple[int, ...]) -> None:
        if kind in _INTEGERS:
            # A signed integer n >= 0 is stored as 2 n.
            self._copy_integer(2 * self._distance if path in _POSITION_FIELDS else 0)
        elif kind == _BYTES:
            self._copy_bytes(self._copy_integer())
        elif kind == _LIST:
            length, item_kind = divmod(self._copy_bytes(1)[0], 16)
            for _ in range(self._copy_integer() if length == _LONG_LIST else length):
                self._copy_value(item_kind, path)
        elif kind == _STRUCT:
            self.copy_struct(path)
        else:
            raise ValueError(f"the field {path} of a Parquet footer has the unknown type {kind}")

    def _copy_integer(self, added: int = 0) -> int:
        """Copy an unsigned integer, plus ``added``, and return it as it was.

        Each byte holds seven bits, the lowest first. Its eighth bit says that more follow.
        """
        value = shift = 0
        has_more = 1
        while has_more:
            has_more, bits = divmod(self._read(1)[0], 128)
            value += bits << shift
            shift += 7
        # The position 0 stands for none.
        rest = value + added if value else 0
        while rest >= 128:
            rest, bits = divmod(rest, 128)
            self.copied.append(128 + bits)
        self.copied.append(rest)
        return value

    def _copy_bytes(self, count: int) -> bytes:
        content = self._read(count)
        self.copied += content
        return content

    def _read(self, count: int) -> bytes:
        content = self._source.read(count)
        if len(content) < count:
            raise ValueError("a Parquet footer ends too early")
        return content
