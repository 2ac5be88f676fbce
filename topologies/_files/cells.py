"""Split text into rows of cells, detecting the separator and handling quotes and comments."""

from __future__ import annotations

import csv
import re
from typing import TYPE_CHECKING

from vicinal.topologies._files.graph_data import UnreadableFile

if TYPE_CHECKING:
    from collections.abc import Sequence

# Each row is a pair of its line number and its cells, which are stripped of surrounding spaces.
Rows = list[tuple[int, list[str]]]

SEPARATOR_NAMES = {"\t": "tabs", ";": "semicolons", "|": "bars", ",": "commas", " ": "blanks"}
_WORD = re.compile(r'"((?:[^"]|"")*)"|(\S+)')
_SEPARATOR_DECLARATION = re.compile(
    r"sep=([^\"])\s*\Z"
)  # Excel's optional first line, which declares the separator


def split_into_rows(text: str, *, blanks: bool) -> tuple[Rows, str]:
    """Split text into rows of cells. Return the non-empty rows and the detected cell separator, which is a
    key of ``SEPARATOR_NAMES``.

    Args:
        text: the file's content.
        blanks: whether to split at spaces if the first two words of each line contain no other separator.
            This suits networkx edge lists, in which arbitrary text may follow the two nodes.

    Raises:
        Unreadable: naming an ambiguous line or an unclosed quotation mark.
    """
    lines = [
        (k, line)
        for k, line in enumerate(text.split("\n"), 1)
        if line.strip() and not line.lstrip().startswith(("#", "%"))
    ]
    stated = _SEPARATOR_DECLARATION.match(lines[0][1]) if lines else None
    if stated is not None:
        separator, lines = stated[1], lines[1:]
    else:
        separator = _detect_separator([line for _, line in lines], blanks=blanks)
    if separator == " ":
        return [(k, _split_at_spaces(line)) for k, line in lines], separator
    for k, line in enumerate(text.split("\n"), 1) if "\n#" in text else ():
        if line.startswith("#") and separator in line and lines and k > lines[0][0]:
            raise UnreadableFile(
                f"line {k}: {line[:40]!r} can be a comment or a name that begins with #; quote the name"
            )
    if separator == "\t":
        _reject_ambiguous_tabs(lines)
    return _split_at_separator(lines, separator), separator


def _detect_separator(lines: Sequence[str], *, blanks: bool) -> str:
    """Detect the character that separates a table's cells. The candidates are tab, semicolon, bar and comma,
    and the one found in the most lines usually wins. If none is frequent, return a space.
    """
    # Ignore networkx edge attributes such as {'weight': 1, 'colour': 2}, whose commas are not separators.
    heads = [re.sub(r"\{[^{]*\}|\{.*", "", line) if "{" in line else line for line in lines]
    heads = [re.sub(r'"[^"]*"', '""', head) if '"' in head else head for head in heads]
    stray = 2 * sum("\t" in head for head in heads) < sum("," in head or ";" in head for head in heads)
    if not stray and any(
        "\t" in head and any(" " in cell.strip() for cell in head.split("\t")[:2]) for head in heads
    ):
        return "\t"
    if blanks and not any(c in word for head in heads for word in head.split(None, 2)[:2] for c in ',;|"'):
        return " "
    found = {mark: sum(mark in head for head in heads) for mark in "\t;|,"}
    best = max(found, key=lambda mark: found[mark])
    if not blanks and found[best] > 1 and not any(best not in head for head in heads[-found[best] :]):
        # The lines with this separator are all at the end of the file, which suggests a table below a title.
        # Accept the separator even if most lines lack it.
        return best
    # If a file separates cells with spaces, treat its tabs as spaces too. Otherwise two consecutive tabs
    # would create an empty cell.
    return best if 2 * found[best] > len(heads) and (best != "\t" or not blanks) else " "


def _split_at_spaces(line: str) -> list[str]:
    """Split a line at spaces, keeping quoted names together. In a line without quotes, # starts a comment."""
    if '"' not in line:
        return line.partition("#")[0].split()
    return [quoted.replace('""', '"') or plain for quoted, plain in _WORD.findall(line)]


def _reject_ambiguous_tabs(lines: Sequence[tuple[int, str]]) -> None:
    """Reject a file in which every line looks like ``a b<tab>10``, because it is unclear whether the space
    separates two nodes.

    Such a line could be two nodes and a weight, or the nodes "a b" and "10".
    """
    for _, line in lines:
        first, _, rest = line.partition("\t")
        if len(first.split()) != 2 or '"' in first or not re.fullmatch(r"\s*[\d.]+\s*", rest):
            return
    k, line = lines[0]
    raise UnreadableFile(
        f"line {k}: {line[:40]!r} can be two names and a number or, between tabs, two names; quote names "
        "that contain spaces"
    )


class _TidyCells(dict[str, str]):
    """Cells without surplus spaces. Equal cells share a string, which saves most of a long table's memory."""

    def __missing__(self, cell: str) -> str:
        self[cell] = tidy = " ".join(cell.split())
        return tidy


def _split_at_separator(lines: Sequence[tuple[int, str]], separator: str) -> Rows:
    reader = csv.reader(
        (line + "\n" for _, line in lines), delimiter=separator, skipinitialspace=True, strict=True
    )
    rows: Rows = []
    tidy = _TidyCells().__getitem__
    try:
        for row in reader:
            cells = list(map(tidy, row))
            if any(cells):
                rows.append((lines[reader.line_num - 1][0], cells))
    except csv.Error as error:
        k = lines[min(reader.line_num, len(lines)) - 1][0]
        raise UnreadableFile(f"line {k}: {error}") from None
    # Drop leading empty columns, which appear if the table did not start in the spreadsheet's first column.
    while rows and not any(cells[0] for _, cells in rows):
        rows = [(k, cells[1:]) for k, cells in rows]
    return rows
