"""Split text into rows of cells, detecting the separator and handling quotes and comments."""

import csv
import re
from collections.abc import Sequence

from vicinal.topologies._files.graph_data import UnreadableFile
from vicinal.topologies._files.spreadsheet_errors import ERROR_VALUE, explain_error_value, is_error_value

# Each row is a pair of its line number and its cells, which are stripped of surrounding spaces.
type Rows = list[tuple[int, list[str]]]
type _Lines = list[tuple[int, str]]  # each with its number

SEPARATOR_NAMES = {"\t": "tabs", ";": "semicolons", "|": "bars", ",": "commas", " ": "blanks"}
SAMPLED_ROWS = 100  # So many rows show a table's form. The number is arbitrary.
_ERROR_AS_COMMENT = re.compile(rf"(?=#)({ERROR_VALUE.pattern})(?![^\s,;|])")
_ENDS_AND_WEIGHT = 3
_HASH_HEADING = re.compile(r"#\w*[,;\t]")
_WORD = re.compile(r'"((?:[^"]|"")*)"|(\S+)')
_SEPARATOR_DECLARATION = re.compile(
    r"sep=([^\"])\s*\Z"
)  # Excel's optional first line, which declares the separator


def split_into_rows(text: str, *, blanks: bool, hash_headings: bool = False) -> tuple[Rows, str]:
    """Split text into rows of cells. Return the non-empty rows and the detected cell separator, which is a
    key of ``SEPARATOR_NAMES``.

    A line that begins with # or % is a comment. Unless blanks separate the cells, it must stand above the
    header, and any later # in a row is text.

    Args:
        text: the file's content.
        blanks: whether to split at spaces if the first two words of each line contain no other separator.
            This suits networkx edge lists, in which arbitrary text may follow the two nodes.
        hash_headings: whether a line such as ``#,Name`` or ``#id,load`` is a row, and no comment.

    Raises:
        UnreadableFile: naming an ambiguous line or an unclosed quotation mark.
    """
    lines = [(k, line) for k, line in enumerate(text.split("\n"), 1) if line.strip()]
    if len(lines) > 1 and lines[0][1].startswith("```") and lines[-1][1].strip() == "```":
        lines = lines[1:-1]  # the fence around a table that was copied from Markdown
    plain = [(k, line) for k, line in lines if not line.lstrip().startswith(("#", "%"))]
    if plain and (declaration := _SEPARATOR_DECLARATION.match(plain[0][1])):
        separator = declaration[1]
        lines.remove(plain.pop(0))
    else:
        separator = _detect_separator([line for _, line in plain], blanks=blanks)
    if separator == " ":
        rows = [(k, _split_at_spaces(line)) for k, line in plain]
        if "#" in text:
            _refuse_errors_as_comments(lines, " ", max([_ENDS_AND_WEIGHT, *(len(x) for _, x in rows)]))
        return rows, separator
    if "#" in text or "%" in text:
        plain = _drop_comments_above_header(lines, plain, separator, hash_headings=hash_headings)
    if separator == "\t":
        _reject_ambiguous_tabs(plain)
    return _split_at_separator(plain, separator), separator


def _drop_comments_above_header(
    lines: _Lines, plain: _Lines, separator: str, *, hash_headings: bool
) -> _Lines:
    """Return the lines of a separated table without its comments. ``plain`` are those that look like none."""
    sample = [(k, _blank_out_quotes_and_attributes(x).split(separator)) for k, x in plain[:SAMPLED_ROWS]]
    headings = [(k, line) for k, line in lines if hash_headings and _HASH_HEADING.match(line)][:1]
    top = next((k for k, cells in sample if any(map(str.strip, cells[1:]))), None)
    if top is None:
        return plain
    above = [(k, line) for k, line in lines if k < top]
    comments = [(k, line) for k, line in above if line.lstrip().startswith("#")]
    _refuse_errors_as_comments(comments, separator, max(len(cells) for _, cells in sample))
    titles = sorted(line for line in (*plain, *headings) if line[0] < top)
    _refuse_comments_in_table(lines[len(above) :], separator)
    return titles + lines[len(above) :]


def _refuse_comments_in_table(lines: _Lines, separator: str) -> None:
    """Refuse a row that begins with # or %, which can be a row of data or one that was commented out."""
    mark = re.escape(separator)
    quoted = r'"[^"]*(?:""[^"]*)*"'  # its further lines begin no rows
    pattern = rf"^ *([#%][^{mark}\n]*)|(?:^|{mark}) *{quoted}"
    text = "\n".join(line for _, line in lines)
    for match in re.finditer(pattern, text, re.MULTILINE):
        if cell := (match[1] or "").strip():
            k = lines[text.count("\n", 0, match.start())][0]
            if is_error_value(cell):
                raise explain_error_value(k, cell)
            raise UnreadableFile(
                f"line {k}: {cell[:40]!r} can be a comment or a cell that begins with {cell[0]}; move a "
                "comment above the header, and put a cell in double quotes"
            )


def _refuse_errors_as_comments(lines: _Lines, separator: str, width: int) -> None:
    """Refuse a cell such as #REF! where it would begin a comment, in a line that can be a row of a table."""
    for k, line in lines:
        start = line.find("#")
        if start >= 0 and '"' not in line[:start] and (error := _ERROR_AS_COMMENT.match(line, start)):
            cells = _ERROR_AS_COMMENT.sub("#", line).split(separator.strip() or None)
            if 1 < sum(bool(cell.strip()) for cell in cells) <= width:
                raise explain_error_value(k, error[1], ", or put a blank after the # of a comment")


def _detect_separator(lines: Sequence[str], *, blanks: bool) -> str:
    """Detect the character that separates a table's cells. The candidates are tab, semicolon, bar and comma,
    and the one found in the most lines usually wins. If none is frequent, return a space.
    """
    lines = list(map(_blank_out_quotes_and_attributes, lines))
    if _has_names_with_spaces_between_tabs(lines):
        return "\t"
    if blanks and _has_plain_first_words(lines):
        return " "
    counts = {mark: sum(mark in line for line in lines) for mark in "\t;|,"}
    best = max(counts, key=lambda mark: counts[mark])
    if not blanks and _is_table_below_title(lines, best, counts[best]):
        return best
    # If a file separates cells with spaces, treat its tabs as spaces too. Otherwise two consecutive tabs
    # would create an empty cell.
    if blanks and best == "\t":
        return " "
    return best if 2 * counts[best] > len(lines) else " "


def _blank_out_quotes_and_attributes(line: str) -> str:
    """Remove quoted text, and networkx edge attributes such as {'weight': 1, 'colour': 2}, whose commas are
    not separators.
    """
    if "{" in line:
        line = re.sub(r"\{[^{]*\}|\{.*", "", line)
    return re.sub(r'"[^"]*"', '""', line) if '"' in line else line


def _has_names_with_spaces_between_tabs(lines: Sequence[str]) -> bool:
    """Do tabs separate names such as "New York"? A few stray tabs in a CSV file do not count."""
    with_tabs = [line for line in lines if "\t" in line]
    if 2 * len(with_tabs) < sum("," in line or ";" in line for line in lines):
        return False
    return any(" " in cell.strip() for line in with_tabs for cell in line.split("\t")[:2])


def _has_plain_first_words(lines: Sequence[str]) -> bool:
    """Are the first two words of each line free of separators, as in a networkx edge list?"""
    return not any(mark in word for line in lines for word in line.split(None, 2)[:2] for mark in ',;|"')


def _is_table_below_title(lines: Sequence[str], separator: str, count: int) -> bool:
    """Are the ``count`` lines with a separator all at the end, as in a short table below a long title?"""
    return count > 1 and all(separator in line for line in lines[-count:])


def _split_at_spaces(line: str) -> list[str]:
    """Split a line at spaces, keeping quoted names together. In a line without quotes, # starts a comment."""
    if '"' not in line:
        return line.partition("#")[0].split()
    return [quoted.replace('""', '"') or unquoted for quoted, unquoted in _WORD.findall(line)]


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
    margin = (
        0
        if not rows or rows[0][1][0]
        else min(next(n for n, cell in enumerate(cells) if cell) for _, cells in rows)
    )
    return [(k, cells[margin:]) for k, cells in rows] if margin else rows
