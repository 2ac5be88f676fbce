"""CSV export that escapes text which a spreadsheet would otherwise evaluate as a formula."""

from __future__ import annotations

import csv
import io
from pathlib import Path
from typing import TYPE_CHECKING, Literal

from vicinal.runner.errors import UserError
from vicinal.runner.record.files import _write_file
from vicinal.runner.show.frame import _outcome_columns, columns_of

if TYPE_CHECKING:
    import os
    from collections.abc import Mapping, Sequence

    from vicinal.runner.judge.result import Result


def export_result(result: Result, path: str | os.PathLike[str] | None, of: Literal["agent", "link"]) -> str:
    """Return a run's outcome as CSV, and write it to ``path`` if given. This implements ``Result.to_csv``."""
    if of not in ("agent", "link"):
        raise UserError(f"to_csv(of={of!r}): expected 'agent' or 'link'")
    columns = _outcome_columns(result) if of == "agent" else columns_of(result, of)
    if not columns[of]:
        raise UserError(f"{result.scenario}: {result.mechanism} has no results per {of} to export")
    return write_csv(columns, path)


def write_csv(columns: Mapping[str, Sequence[object]], path: str | os.PathLike[str] | None) -> str:
    """Return the columns as CSV text, and write it to ``path`` if one is given."""
    text = io.StringIO()
    writer = csv.writer(text)
    writer.writerow(map(_escape_formula, columns))
    writer.writerows(map(_escape_formula, row) for row in zip(*columns.values(), strict=True))
    content = text.getvalue()
    if path is not None:
        try:
            # Start non-ASCII files with a byte order mark, which Excel needs to recognise UTF-8.
            _write_file(Path(path), content.encode("ascii" if content.isascii() else "utf-8-sig"))
        except OSError as error:
            raise UserError(f"{path}: cannot be written: {error.strerror or error}") from None
    return content


def _escape_formula(cell: object) -> object:
    if isinstance(cell, str) and cell.lstrip().startswith(("=", "+", "-", "@")):
        return f"'{cell}"
    return cell
