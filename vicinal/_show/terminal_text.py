"""Print lines and tables so that no width of a terminal loses a column or cuts a number.

A terminal breaks a long line at any character, and rich squeezes a wide table. Here, lines break only between
words, and a wide table is printed in blocks of columns.
"""

import os
from collections.abc import Iterable, Iterator, Sequence
from itertools import zip_longest
from typing import TYPE_CHECKING

from rich.cells import cell_len
from rich.padding import Padding
from rich.text import Text

from vicinal._show.outcome_text import OutcomeText

if TYPE_CHECKING:
    from rich.console import Console
    from rich.table import Table

INDENT = 4  # of the lines below a title
_GAP = 2  # between two columns


def is_screen(console: Console) -> bool:
    """Return whether a console has a limited width. Two variables make rich take a pipe for a terminal."""
    is_forced = "FORCE_COLOR" in os.environ or "TTY_COMPATIBLE" in os.environ
    return console.file.isatty() if is_forced else console.is_terminal


def print_lines(lines: Iterable[str], console: Console, *, indent: int = 0, style: str = "") -> None:
    """Print lines of plain text. On a screen they break between words, and a pipe keeps them whole."""
    text = "".join(f"{line}\n" for line in lay_out_lines(lines, console, indent=indent))
    text = text.encode(console.encoding, "replace").decode(console.encoding)
    console.print(Text(text, style), soft_wrap=True, end="")


def lay_out_lines(lines: Iterable[str], console: Console, *, indent: int = 0) -> list[str]:
    """Indent lines, and break those that are too long for the screen between words."""
    if is_screen(console):
        lines = [part for line in lines for part in _wrap(line, console.width - indent, console)]
    return [f"{' ' * indent}{line}".rstrip() for line in lines]


def lay_out_table(table: OutcomeText, console: Console, *, keys: int = 1) -> list[str]:
    """Return a table as indented lines, in blocks of columns if it is too wide for the screen.

    Args:
        keys: how many of the first columns name the rows. Each block repeats them.
    """
    rows = [table.header, *table.rows]
    widths = _measure_columns(rows)
    room = console.width - INDENT if is_screen(console) else _add_widths(widths)
    lines: list[str] = []
    for columns in _split_columns(widths, keys, room):
        if lines:
            lines.append("")
        block = _wrap_cells([[row[k] for k in columns] for row in rows], room, console)
        lines += _align(block, [table.numeric[k] for k in columns])
    return lay_out_lines(lines, console, indent=INDENT)


def _split_columns(widths: Sequence[int], keys: int, room: int) -> Iterator[list[int]]:
    """Yield the indices of each block's columns: the keys, and as many others as fit, but at least one."""
    block = list(range(keys))
    for column in range(keys, len(widths)):
        if len(block) > keys and _add_widths([widths[k] for k in (*block, column)]) > room:
            yield block
            block = list(range(keys))
        block.append(column)
    yield block


def _wrap_cells(rows: list[list[str]], room: int, console: Console) -> list[list[str]]:
    """Break the cells of the widest columns between words, until the rows fit or only single words remain."""
    widths = _measure_columns(rows)
    if _add_widths(widths) <= room:
        return rows
    least = [max(1, _measure_longest_word(column)) for column in zip(*rows, strict=True)]
    while _add_widths(widths) > room and (loose := [k for k in range(len(widths)) if widths[k] > least[k]]):
        widths[max(loose, key=widths.__getitem__)] -= 1
    wrapped: list[list[str]] = []
    for row in rows:
        cells = [_wrap(cell, width, console) for cell, width in zip(row, widths, strict=True)]
        wrapped += map(list, zip_longest(*cells, fillvalue=""))
    return wrapped


def _align(rows: list[list[str]], numeric: Sequence[bool]) -> Iterator[str]:
    widths = _measure_columns(rows)
    for row in rows:
        cells = []
        for cell, width, is_numeric in zip(row, widths, numeric, strict=True):
            padding = " " * (width - cell_len(cell))
            cells.append(padding + cell if is_numeric else cell + padding)
        yield (" " * _GAP).join(cells).rstrip()


def print_styled_table(table: Table, console: Console, *, keys: int = 1) -> None:
    """Print a table of rich. If rich would cut a word, print it as plain text, as ``lay_out_table`` says."""
    if _stays_whole(table, console):
        console.print(table)
        return
    header, *rows = ([cell.plain for cell in row] for row in _list_rows(table))
    numeric = [column.justify == "right" for column in table.columns]
    lines = lay_out_table(OutcomeText([], header, numeric, rows, 0), console, keys=keys)
    print_lines([str(table.title or ""), *lines, ""], console)


def print_check_table(table: Table, console: Console) -> None:
    """Print a table whose last column holds remarks. If rich would cut a word, put each below its row."""
    if _stays_whole(table, console):
        console.print(table)
        return
    rows = _list_rows(table)
    widths = _measure_columns([[cell.plain for cell in row[:-1]] for row in rows])
    for *cells, remark in rows:
        for cell, width, column in zip(cells, widths, table.columns, strict=False):
            cell.align("left", max(width, column.min_width or 0))
        console.print(Text(" " * _GAP).join(cells))
        if remark:
            console.print(Padding.indent(remark, 2 * INDENT), style="dim")


def _stays_whole(table: Table, console: Console) -> bool:
    """Return whether rich prints each word of a table in one piece."""
    printed = "".join(segment.text for segment in console.render(table))
    words = (word for row in _list_rows(table) for cell in row for word in cell.plain.split())
    return "…" not in printed and all(word in printed for word in words)


def _list_rows(table: Table) -> list[list[Text]]:
    """Return copies of the cells of a table that holds only text. Its heading is the first row."""
    rows = list(zip(*(column.cells for column in table.columns), strict=True))
    if table.show_header:
        rows.insert(0, tuple(column.header for column in table.columns))
    return [[cell.copy() if isinstance(cell, Text) else Text(str(cell)) for cell in row] for row in rows]


def _wrap(text: str, width: int, console: Console) -> list[str]:
    if cell_len(text) <= width:
        return [text]
    return [line.plain.rstrip() for line in Text(text).wrap(console, max(width, 1))]


def _measure_columns(rows: list[list[str]]) -> list[int]:
    return [max(map(cell_len, column)) for column in zip(*rows, strict=True)]


def _measure_longest_word(texts: Iterable[str]) -> int:
    return max((cell_len(word) for text in texts for word in text.split()), default=0)


def _add_widths(widths: Sequence[int]) -> int:
    """Return the width of columns that stand side by side."""
    return sum(widths) + _GAP * (len(widths) - 1)
