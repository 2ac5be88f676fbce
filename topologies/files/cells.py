"""From the lines of a text to rows of cells: which character stands between them, quotes, comments."""

from __future__ import annotations

import csv
import re
from typing import TYPE_CHECKING

from vicinal.topologies.files.sheet import Unreadable

if TYPE_CHECKING:
    from collections.abc import Sequence

Rows = list[tuple[int, list[str]]]  # the number of a line, and its cells without blanks around them

NAMES = {"\t": "tabs", ";": "semicolons", "|": "bars", ",": "commas", " ": "blanks"}
_WORD = re.compile(r'"((?:[^"]|"")*)"|(\S+)')
_STATED = re.compile(r"sep=(.)\s*\Z")  # a first line that Excel writes and reads


def rows_of(text: str, *, blanks: bool) -> tuple[Rows, str]:
    """Rows that are not empty, and what separates their cells, a key of ``NAMES``.

    Args:
        text: the file.
        blanks: whether blanks separate cells wherever the first two words of all lines hold no other
            separator, as in the edge lists of networkx; what follows them may be anything there.
    Raises:
        Unreadable: naming a line that can be read in two ways, or a quotation mark that is not closed.
    """
    lines = [
        (k, line)
        for k, line in enumerate(text.split("\n"), 1)
        if line.strip() and not line.lstrip().startswith(("#", "%"))
    ]
    stated = _STATED.match(lines[0][1]) if lines else None
    if stated is not None:
        separator, lines = stated[1], lines[1:]
    else:
        separator = _separator([line for _, line in lines], blanks=blanks)
    if separator == " ":
        return [(k, _words(line)) for k, line in lines], separator
    for k, line in enumerate(text.split("\n"), 1) if "\n#" in text else ():
        if line.startswith("#") and separator in line and k > lines[0][0]:
            raise Unreadable(
                f"line {k}: {line[:40]!r} can be a comment or a name that begins with #; quote the name"
            )
    if separator == "\t":
        _only_tabs(lines)
    return _separated(lines, separator), separator


def _separator(lines: Sequence[str], *, blanks: bool) -> str:
    """The character that most lines have, if names hold blanks or the words next to it cling to it."""
    # networkx writes attributes behind an edge, {'weight': 1, 'colour': 2}: no separators of cells.
    heads = [line.partition("{")[0] if "{" in line else line for line in lines]
    if any("\t" in head and any(" " in cell.strip() for cell in head.split("\t")[:2]) for head in heads):
        return "\t"
    if blanks and not any(c in word for head in heads for word in head.split(None, 2)[:2] for c in ',;|"'):
        return " "
    found = {mark: sum(mark in head for head in heads) for mark in "\t;|,"}
    best = max(found, key=lambda mark: found[mark])
    # Between plain words a tab is a blank like others, and two of them make no empty cell.
    return best if 2 * found[best] > len(heads) and (best != "\t" or not blanks) else " "


def _words(line: str) -> list[str]:
    """Words between blanks, with quotes around those that hold some; a comment after # is none of them."""
    if '"' not in line:
        return line.partition("#")[0].split()
    return [quoted.replace('""', '"') or plain for quoted, plain in _WORD.findall(line)]


def _only_tabs(lines: Sequence[tuple[int, str]]) -> None:
    """Refuse ``a b<tab>10`` in every line: two names and a number, or a name of two words and a name."""
    for _, line in lines:
        first, _, rest = line.partition("\t")
        if len(first.split()) != 2 or '"' in first or not re.fullmatch(r"\s*[\d.]+\s*", rest):
            return
    k, line = lines[0]
    raise Unreadable(
        f"line {k}: {line[:40]!r} can be two names and a number or, between tabs, two names; quote names "
        "that contain spaces"
    )


def _separated(lines: Sequence[tuple[int, str]], separator: str) -> Rows:
    reader = csv.reader(
        (line + "\n" for _, line in lines), delimiter=separator, skipinitialspace=True, strict=True
    )
    rows: Rows = []
    try:
        for row in reader:
            cells = [" ".join(cell.split()) for cell in row]
            if any(cells):
                rows.append((lines[reader.line_num - 1][0], cells))
    except csv.Error as error:
        k = lines[min(reader.line_num, len(lines)) - 1][0]
        raise Unreadable(f"line {k}: {error}") from None
    # A table that does not begin in the first column of its sheet.
    while rows and not any(cells[0] for _, cells in rows):
        rows = [(k, cells[1:]) for k, cells in rows]
    return rows
