"""Find the header and the voters' rows in a table of preferences, and apply ``--names`` and ``--columns``."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import replace
from itertools import pairwise, takewhile, zip_longest
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_for_error
from vicinal.mechanisms.apex._scenario.form_export import Responses, is_name_header, pad_rows, table_error
from vicinal.mechanisms.apex._scenario.repeated_responses import keep_last_responses
from vicinal.mechanisms.apex._scenario.summary_rows import (
    drop_footnotes,
    drop_labelled_summaries,
    drop_summaries,
)
from vicinal.mechanisms.apex._scenario.table_options import (
    match_heading,
    select_answer_columns,
    select_name_columns,
)
from vicinal.topologies._files.cells import split_into_rows
from vicinal.topologies._files.graph_data import UnreadableFile
from vicinal.topologies._files.table_loading import (
    count_filled,
    find_header_row,
    is_written_by_r,
    list_header_candidates,
    split_header_and_rows,
    split_table,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from vicinal.mechanisms.apex._scenario.table_options import TableOptions
    from vicinal.topologies._files.cells import Rows


def read_responses(file: str, text: str, options: TableOptions, notes: list[str]) -> Responses:
    """Return the header and the voters of a spreadsheet or of an online form's export.

    Raises:
        Invalid: if the table is malformed, has no voters, or lacks a heading that the options mention.
    """
    may_be_export = not any(options.names or ()) and _split_export(file, text, []) is not None
    return _read_plain_table(file, text, options, notes, may_be_export=may_be_export)


def read_poll_responses(file: str, text: str, options: TableOptions, notes: list[str]) -> Responses:
    """Do the same as ``read_responses``, but also accept the exports of Doodle and Framadate."""
    export_notes: list[str] = []
    export = _split_export(file, text, export_notes, options.names or ())
    if export is None:
        return read_responses(file, text, options, notes)
    if export.is_handmade and not export.has_joined_header:
        return _read_plain_table(file, text, options, notes, is_handmade=True)
    if "" in (options.names or ()):
        export = replace(export, header=["", *export.header[1:]])
    elif options.names is None and export.is_export:
        export = replace(export, header=["Name", *export.header[1:]])
    if any(options.names or ()) and not _holds_headings(export.header, options.headings):
        return read_responses(file, text, options, notes)
    notes += export_notes
    return _apply_options(export, options, notes)


def _read_plain_table(
    file: str,
    text: str,
    options: TableOptions,
    notes: list[str],
    *,
    may_be_export: bool = False,
    is_handmade: bool = False,
) -> Responses:
    try:
        start = _find_known_header(text, options)
        header, body, separator = split_header_and_rows(text, notes, start=start)
    except UnreadableFile as error:
        expected = "a header, then one row for each voter, and no other cells"
        raise table_error(f"{file}, {error}", expected) from None
    if _is_qualtrics_export(body):
        # Summaries go first, because afterwards a row can begin with an answer such as "Average".
        header, body = _flatten_qualtrics(drop_labelled_summaries(body, notes), notes)
        return _apply_options(Responses(file, header, body, separator), options, notes, has_only_voters=True)
    table = Responses(file, header, body, separator, is_handmade=is_handmade, may_be_export=may_be_export)
    return _apply_options(table, options, notes)


def _apply_options(
    table: Responses, options: TableOptions, notes: list[str], *, has_only_voters: bool = False
) -> Responses:
    """Select the stated columns, and leave out the rows that are no voters."""
    _require_voters(table)
    if options.names is not None:
        table = replace(table, names=select_name_columns(table.file, table.header, table.body, options.names))
    selected = select_answer_columns(table.file, table.header, options.columns or ())
    table = replace(table, selected=[k for k in selected if k not in (table.names or ())])
    if selected and not table.selected:
        got = f"{table.file}: --columns selects only the names"
        raise table_error(got, "the columns that hold scores, ranks or choices")
    if not has_only_voters:
        table = replace(table, body=drop_footnotes(table.body, notes))
        marks = options.cells if isinstance(options.cells, Mapping) else {}
        table = replace(table, body=drop_summaries(table, notes, marks))
    _require_voters(table)
    if options.keep_last:
        table = replace(table, body=keep_last_responses(table, notes))
    if table.names is not None and table.selected:
        table = _cut_to_stated_columns(table, table.names, notes)
        _require_voters(table)
    return table


def _require_voters(table: Responses) -> None:
    if not table.body:
        expected = "a line of at least 2 names, then one line for each voter"
        raise table_error(f"{table.file}: no voters", expected)


def _cut_to_stated_columns(table: Responses, names: Sequence[int], notes: list[str]) -> Responses:
    """Return only the names and the selected answers, so that no other column can affect the result.

    A row with neither is left out, unless the table has no names: a voter may then have abstained.
    """
    table = table.padded()
    kept = [*names, *table.selected]
    for k, heading in enumerate(table.header):
        if k not in kept and any(table.column(k)):
            notes.append(f"column {format_for_error(heading or k + 1)} is not read")
    body = []
    for line, cells in table.body:
        row = [cells[k] for k in kept]
        if any(row) or not names:
            body.append((line, row))
        else:
            notes.append(f"line {line} has no name and no answer, and is left out")
    header = [table.header[k] for k in kept]
    answers = list(range(len(names), len(kept)))
    return Responses(table.file, header, body, table.separator, tuple(range(len(names))), answers)


def _find_known_header(text: str, options: TableOptions) -> int | None:
    """Return the index of the header if the options or the titles show it, and None to accept the guess."""
    rows, separator = split_table(text)
    if any(options.names or ()) and (stated := _find_stated_header(rows, options.headings)) is not None:
        return stated
    guessed = find_header_row(rows)
    if guessed is None:
        return None
    below_titles = None if is_written_by_r(text, separator, rows) else _find_header_below_titles(rows)
    start = max(guessed, below_titles or 0)
    if not _holds_headings(rows[start][1], options.headings):
        return _find_header_of_selected_columns(rows, options.headings)
    return None if start == guessed else start


def _find_stated_header(rows: Rows, headings: Sequence[str]) -> int | None:
    """Return the index of the first row that holds these headings: whole if possible, or else as words.

    The first of Qualtrics' three header rows stands for all of them.
    """
    for k in list_header_candidates(rows):
        if _is_qualtrics_export(rows[k + 1 : k + 3]):
            return k
    whole = (k for k, (_, cells) in enumerate(rows) if set(headings) <= set(cells))
    partial = (k for k in list_header_candidates(rows) if _holds_headings_apart(rows[k][1], headings))
    return next(whole, next(partial, None))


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


def _find_header_below_titles(rows: Rows) -> int | None:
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


def _holds_headings(cells: Sequence[str], headings: Sequence[str]) -> bool:
    return all(match_heading(cells, heading) for heading in headings)


def _holds_headings_apart(cells: Sequence[str], headings: Sequence[str]) -> bool:
    """Return whether a row holds the headings in separate cells, unlike a title such as "Lake or Hill?"."""
    matches = [match_heading(cells, heading) for heading in headings]
    return all(matches) and len({k for found in matches for k in found}) >= len(headings)


def _is_qualtrics_export(body: Rows) -> bool:
    """Return whether the second row below the header holds the ids that Qualtrics writes there."""
    return len(body) > 1 and body[1][1][0].startswith('{"ImportId"')


def _flatten_qualtrics(body: Rows, notes: list[str]) -> tuple[list[str], Rows]:
    """Return the header and rows of a Qualtrics export, without the columns that describe the response.

    Its three header rows hold codes, the questions' texts, and ids, which start with QID for questions.
    """
    (line, texts), (_, ids), *rows = body
    kept = [
        k
        for k, (text, id_) in enumerate(zip(texts, ids, strict=False))
        if "QID" in id_ or is_name_header(text)
    ]
    notes.append(f"line {line} is read as the header of a Qualtrics export; its response data is not read")
    header = [re.sub(r"^(.+?) - (.+)", r"\1 [\2]", texts[k]) for k in kept]
    return header, [(at, [cells[k] if k < len(cells) else "" for k in kept]) for at, cells in rows]


def _split_export(
    file: str, text: str, notes: list[str], stated_names: Sequence[str] = ()
) -> Responses | None:
    """Return the header and the voters of a Doodle or Framadate export, which has no heading above the names.
    Return None for other tables.
    """
    try:
        rows, separator = split_into_rows(text, blanks=False)
    except UnreadableFile:
        return None
    width = max((len(cells) for _, cells in rows), default=0)
    short_titles = list(takewhile(lambda row: row[1][0] and not any(row[1][1:]), rows))
    start = _find_header_below_titles(rows) or len(short_titles)
    heads = list(takewhile(lambda row: not row[1][0] or is_name_header(row[1][0]), rows[start:]))
    body = rows[start + len(heads) :]
    if not heads or heads[0][1][0] or not body:
        return None
    if _has_text_below(heads, stated_names):  # the first column is a margin
        return None
    has_wide_title = start > len(short_titles)  # which no export has
    if has_wide_title and not stated_names and len(heads) > 1 and not _needs_joined_header(rows, heads):
        return None
    header = _join_header_rows([cells for _, cells in pad_rows([""] * width, heads)])
    notes += [f"line {line} is read as a title" for line, _ in rows[:start]]
    if len(heads) > 1:
        notes.append(f"lines {heads[0][0]} to {heads[-1][0]} together name the alternatives")
    # The reader of plain tables takes a full row of marks above a total for the header.
    is_handmade = has_wide_title and (len(heads) > 1 or (find_header_row(rows) or 0) <= start)
    table = Responses(file, header, body, separator, has_joined_header=len(heads) > 1)
    return replace(table, is_export=not is_handmade, is_handmade=is_handmade)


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
