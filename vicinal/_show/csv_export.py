"""CSV export that escapes text which a spreadsheet would otherwise evaluate as a formula."""

import csv
import io
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._base.user_errors import report_unwritable
from vicinal._results.record.run_files.files import write_file_atomically
from vicinal._show.data_frame import final_value_columns, outcome_columns, require_run_directory
from vicinal._show.declared_tables import TABLE_OF_ROW_KIND, read_table
from vicinal._show.message_table import read_messages
from vicinal._show.record_table import read_record_as_lists
from vicinal.errors import UserError

if TYPE_CHECKING:
    import os

    from vicinal._caller.request.keywords import RowKind
    from vicinal._results.judge.result import Result

_NEGATIVE_NUMBER = re.compile(r"-[0-9]+(\.[0-9]+)?(e[-+]?[0-9]+)?")


def result_to_csv(result: Result, path: str | os.PathLike[str] | None, row_kind: RowKind) -> str:
    """Return a run's outcome as CSV, and write it to ``path`` if given. This implements ``Result.to_csv``."""
    if row_kind == "messages":
        return write_messages_csv(require_run_directory(result), path)
    if row_kind == "record":
        return write_csv(read_record_as_lists(require_run_directory(result), result.nodes), path)
    if row_kind in TABLE_OF_ROW_KIND:
        return write_csv(read_table(result, TABLE_OF_ROW_KIND[row_kind]), path)
    if row_kind not in ("agent", "link"):
        raise UserError(
            f"to_csv(of={row_kind!r}): expected 'agent' or 'link', or for convex agents 'bill' or 'period', "
            "or for dynamic games 'equilibrium', or 'record'"
        )
    columns = outcome_columns(result) if row_kind == "agent" else final_value_columns(result, row_kind)
    if not columns[row_kind]:
        raise UserError(f"{result.scenario}: {result.mechanism} has no results per {row_kind} to export")
    return write_csv(columns, path)


def write_messages_csv(directory: Path, path: str | os.PathLike[str] | None) -> str:
    """Do as ``write_csv`` for a run's messages. A body that is a plain number stays one."""
    columns = read_messages(directory)
    columns["body"] = [_read_negative_number(text) for text in columns["body"]]
    return write_csv(columns, path)


def _read_negative_number(text: str) -> object:
    """Return the number that a text spells, if that would otherwise be escaped, or else the text."""
    if not _NEGATIVE_NUMBER.fullmatch(text):
        return text
    return int(text) if text[1:].isdecimal() else float(text)


def write_csv(columns: Mapping[str, Sequence[object]], path: str | os.PathLike[str] | None) -> str:
    """Return the columns as CSV text, and write it to ``path`` if one is given."""
    text = io.StringIO()
    writer = csv.writer(text)
    writer.writerow(map(escape_formula, columns))
    writer.writerows(map(escape_formula, row) for row in zip(*columns.values(), strict=True))
    content = text.getvalue()
    if path is not None:
        with report_unwritable(path):
            # Start non-ASCII files with a byte order mark, which Excel needs to recognise UTF-8.
            write_file_atomically(Path(path), content.encode("ascii" if content.isascii() else "utf-8-sig"))
    return content


def escape_formula(cell: object) -> object:
    if isinstance(cell, str) and cell.lstrip().startswith(("=", "+", "-", "@")):
        return f"'{cell}"
    return cell
