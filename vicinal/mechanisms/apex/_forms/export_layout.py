"""Recognise the layout of Doodle and Framadate, which have no heading above the names."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import pairwise, takewhile, zip_longest
from typing import TYPE_CHECKING

from vicinal.mechanisms.apex._forms.form_export import Responses, is_name_header, pad_rows
from vicinal.mechanisms.apex._forms.header_search import find_header_below_titles
from vicinal.topologies._files.cells import split_into_rows
from vicinal.topologies._files.graph_data import UnreadableFile
from vicinal.topologies._files.table_loading import find_header_row

if TYPE_CHECKING:
    from vicinal.topologies._files.cells import Rows


@dataclass(frozen=True, slots=True)
class ExportLayout:
    """The rows of a table, divided into titles, the rows of the header, and voters."""

    titles: Rows
    heads: Rows
    body: Rows
    separator: str

    @property
    def rows(self) -> Rows:
        """All rows of the table."""
        return [*self.titles, *self.heads, *self.body]

    @property
    def has_wide_title(self) -> bool:
        """Whether a title has several cells, such as "Responses,3". No export writes one."""
        return not all(_is_short_title(cells) for _, cells in self.titles)

    @property
    def has_joined_header(self) -> bool:
        """Whether several rows, such as days and times, make up the header."""
        return len(self.heads) > 1

    @property
    def is_handmade(self) -> bool:
        """Whether somebody has typed the sheet, so that it can hold more than names and marks.

        A sheet counts as an export nonetheless if the reader of plain tables would miss its only header row.
        That happens when a full row of marks stands above a total.
        """
        if not self.has_wide_title:
            return False
        return self.has_joined_header or (find_header_row(self.rows) or 0) <= len(self.titles)

    def read(self, file: str, notes: list[str]) -> Responses:
        """Return the voters below the joined header, and note how the rows above them are read."""
        width = max(len(cells) for _, cells in self.rows)
        header = _join_header_rows([cells for _, cells in pad_rows([""] * width, self.heads)])
        notes += [f"line {line} is read as a title" for line, _ in self.titles]
        if self.has_joined_header:
            notes.append(f"lines {self.heads[0][0]} to {self.heads[-1][0]} together name the alternatives")
        is_handmade = self.is_handmade
        return Responses(
            file,
            header,
            self.body,
            self.separator,
            len(self.body),
            is_export=not is_handmade,
            is_handmade=is_handmade,
        )


def find_export_layout(text: str, stated_names: Sequence[str] = ()) -> ExportLayout | None:
    """Return the parts of a table with the layout of an export, or None for other tables.

    Args:
        stated_names: the headings that ``--names`` gives.
    """
    layout = _split_at_empty_corner(text)
    if layout is None or _has_text_below(layout.heads, stated_names):  # the first column is a margin
        return None
    if layout.has_wide_title and layout.has_joined_header and not stated_names:
        return layout if _needs_joined_header(layout.rows, layout.heads) else None
    return layout


def _split_at_empty_corner(text: str) -> ExportLayout | None:
    """Return the parts of a table whose first row below the titles begins with an empty cell."""
    try:
        rows, separator = split_into_rows(text, blanks=False)
    except UnreadableFile:  # the reader of plain tables reports the cause
        return None
    short_titles = list(takewhile(_is_short_title, (cells for _, cells in rows)))
    start = find_header_below_titles(rows) or len(short_titles)
    heads = list(takewhile(lambda row: not row[1][0] or is_name_header(row[1][0]), rows[start:]))
    body = rows[start + len(heads) :]
    if not heads or heads[0][1][0] or not body:
        return None
    return ExportLayout(rows[:start], heads, body, separator)


def _is_short_title(cells: Sequence[str]) -> bool:
    return bool(cells[0]) and not any(cells[1:])


def _needs_joined_header(rows: Rows, heads: Rows) -> bool:
    """Return whether the ``heads`` are days and times, of which the reader of plain tables finds no row that
    tells the columns apart. They could also be a legend, or voters beside a margin.
    """
    continue_with_times = all(
        line == line_above + 1 and all(re.search(r"\d", cell) for cell in cells[1:] if cell)
        for (line_above, _), (line, cells) in pairwise(heads)
    )
    guessed = rows[find_header_row(rows) or 0]
    headings = [cell for cell in guessed[1] if cell]
    is_full = all(heading or not lowest for heading, lowest in zip_longest(guessed[1], heads[-1][1]))
    suffices = guessed in heads and is_full and len(set(headings)) == len(headings)
    return continue_with_times and not suffices


def _has_text_below(rows: Rows, headings: Iterable[str]) -> bool:
    """Return whether another row has other text below one of these headings of the first row."""
    (_, header), *below = rows
    wanted = set(filter(None, headings))
    return any(
        heading in wanted and cell not in ("", heading)
        for _, cells in below
        for heading, cell in zip(header, cells, strict=False)
    )


def _join_header_rows(rows: Sequence[Sequence[str]]) -> list[str]:
    """Join the rows of month, day and time that head a Doodle export.

    An empty cell above the last row belongs to a merged cell on its left.
    """
    *upper, last = rows
    header = []
    for k, lowest in enumerate(last):
        merged = [next(filter(None, cells[k::-1]), "") for cells in upper]
        is_blank = not any(cells[k] for cells in rows)
        header.append("" if is_blank else " ".join(filter(None, [*merged, lowest])))
    return header
