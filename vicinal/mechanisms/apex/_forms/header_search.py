"""Find the header of a table of preferences among its titles, by the stated headings or by its shape."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from vicinal.mechanisms.apex._forms.form_export import is_name_header
from vicinal.mechanisms.apex._forms.table_options import match_heading
from vicinal.topologies._files.table_loading import (
    count_filled,
    find_header_row,
    is_written_by_r,
    list_header_candidates,
    split_table,
)

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._forms.table_options import TableOptions
    from vicinal.topologies._files.cells import Rows


def find_known_header(text: str, options: TableOptions) -> int | None:
    """Return the index of the header if the options or the titles show it, and None to accept the guess."""
    rows, separator = split_table(text)
    if any(options.names or ()) and (stated := _find_stated_header(rows, options.headings)) is not None:
        return stated
    guessed = find_header_row(rows)
    if guessed is None:
        return None
    below_titles = None if is_written_by_r(text, separator, rows) else find_header_below_titles(rows)
    start = max(guessed, below_titles or 0)
    if not holds_headings(rows[start][1], options.headings):
        return _find_header_of_selected_columns(rows, options.headings)
    return None if start == guessed else start


def _find_stated_header(rows: Rows, headings: Sequence[str]) -> int | None:
    """Return the index of the first row that holds these headings: whole if possible, or else as words.

    The first of Qualtrics' three header rows stands for all of them.
    """
    for k in list_header_candidates(rows):
        if is_qualtrics_export(rows[k + 1 : k + 3]):
            return k
    exact = (k for k, (_, cells) in enumerate(rows) if set(headings) <= set(cells))
    partial = (k for k in list_header_candidates(rows) if _holds_headings_apart(rows[k][1], headings))
    return next(exact, next(partial, None))


def _find_header_of_selected_columns(rows: Rows, headings: Sequence[str]) -> int | None:
    """Return the index of the first row that holds these headings, in a sheet with titles above it.

    A voter's choices can look like headings. So the row must be fuller than all above it, and must not
    continue the header of a Doodle export.
    """
    for k in list_header_candidates(rows):
        cells = rows[k][1]
        titles = [title for _, title in rows[:k]]
        is_fullest = all(count_filled(title) < count_filled(cells) for title in titles)
        if is_fullest and all(title[0] for title in titles) and _holds_headings_apart(cells, headings):
            return k
    return None


def find_header_below_titles(rows: Rows) -> int | None:
    """Return the index of the header in a sheet whose titles have several cells, such as "Responses,3".

    It is the first row that announces names, by a heading or by Doodle's empty corner. It must be wider than
    the titles, and be set off from them by an empty line or, with a heading, by their having fewer cells.
    A row with an empty corner above it is no title, but the header's first row.
    """
    for k in list_header_candidates(rows):
        line, cells = rows[k]
        has_name_heading = any(map(is_name_header, cells))
        if not has_name_heading and cells[0]:
            continue
        titles = [title for _, title in rows[:k]]
        if not titles or not all(title[0] for title in titles):
            return None
        if max(map(_measure_width, titles)) >= _measure_width(cells):
            return None
        follows_empty_line = line > rows[k - 1][0] + 1
        has_more_cells = len(cells) > max(map(len, titles))
        return k if follows_empty_line or (has_name_heading and has_more_cells) else None
    return None


def _measure_width(cells: Sequence[str]) -> int:
    """Return the number of cells up to the last filled one."""
    return max(k for k, cell in enumerate(cells, 1) if cell)


def holds_headings(cells: Sequence[str], headings: Sequence[str]) -> bool:
    """Return whether each heading matches a cell of a row."""
    return all(match_heading(cells, heading) for heading in headings)


def _holds_headings_apart(cells: Sequence[str], headings: Sequence[str]) -> bool:
    """Return whether a row holds the headings in separate cells, unlike a title such as "Lake or Hill?"."""
    matches = [match_heading(cells, heading) for heading in headings]
    return all(matches) and len({k for columns in matches for k in columns}) >= len(headings)


def is_qualtrics_export(body: Rows) -> bool:
    """Return whether the second row below the header holds the ids that Qualtrics writes there."""
    return len(body) > 1 and body[1][1][0].startswith('{"ImportId"')
