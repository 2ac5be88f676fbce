"""The options with which a user states how a table of preferences is to be read."""

import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_for_error, format_name_list, invalid
from vicinal.interface.suggestions import did_you_mean
from vicinal.topologies._files.table_loading import normalise_name

if TYPE_CHECKING:
    from vicinal.interface.errors import Invalid
    from vicinal.topologies._files.cells import Rows

# The value of --names for a table that does not name its voters.
NO_NAMES = "none"


@dataclass(frozen=True, slots=True)
class TableOptions:
    """What the user has stated about a table. The reader guesses whatever is None.

    Attributes:
        names: the headings of the columns that together name a voter. It is empty if voters have no names.
        columns: the headings of the columns that hold preferences, or words from them.
        cells: "scores", "ranks", "choices", or the score of each mark.
        keep_last: whether a person's last response replaces the earlier ones.
    """

    names: Sequence[str] | None = None
    columns: Sequence[str] | None = None
    cells: str | Mapping[str, float] | None = None
    keep_last: bool = False

    @property
    def is_complete(self) -> bool:
        """Whether names, columns and cells are all stated."""
        return self.names is not None and bool(self.columns) and bool(self.cells)

    @property
    def headings(self) -> list[str]:
        """All headings that the options mention."""
        return [*(self.names or ()), *(self.columns or ())]

    def format_arguments(self) -> str:
        """Return ``--names``, ``--columns`` and ``--cells`` as they are typed in a shell."""
        words = []
        if self.names is not None:
            for name in self.names or [NO_NAMES]:
                words += ["--names", name]
        cells = self.cells if isinstance(self.cells, str) else _format_marks(self.cells or {})
        columns = map(_guard_leading_dash, self.columns or ())
        return shlex.join([*words, "--columns", *columns, "--cells", _guard_leading_dash(cells)])


def _format_marks(marks: Mapping[str, float]) -> str:
    scores = (f"{score:.9f}".rstrip("0").rstrip(".") for score in marks.values())
    return ",".join(f"{word}={score}" for word, score in zip(marks, scores, strict=True))


def _guard_leading_dash(value: str) -> str:
    """Put a space before a value that would be taken for an option. The readers ignore that space."""
    return f" {value}" if value.startswith("-") else value


def match_heading(header: Sequence[str], heading: str) -> list[int]:
    """Return the columns with exactly this heading, or else those whose headings contain its words."""
    if exact := [k for k, text in enumerate(header) if text == heading.strip()]:
        return exact
    if not heading.strip():
        return []
    words = re.compile(rf"(?<!\w){re.escape(normalise_name(heading))}(?!\w)")
    return [k for k, text in enumerate(header) if words.search(normalise_name(text))]


def select_answer_columns(file: str, header: Sequence[str], columns: Sequence[str]) -> list[int]:
    """Return the indices of the columns that ``--columns`` selects.

    Raises:
        Invalid: if a heading is missing, or occurs twice.
    """
    selected = []
    for heading in columns:
        matches = match_heading(header, heading)
        if not matches or header.count(heading) > 1:
            raise _heading_error("environment.columns", file, header, heading, len(matches))
        selected += matches
    return selected


def select_name_columns(
    file: str, header: Sequence[str], body: Rows, names: Sequence[str]
) -> tuple[int, ...]:
    """Return the indices of the columns that ``--names`` selects. "" is the fullest one without a heading.

    Raises:
        Invalid: unless each heading selects one column.
    """
    selected = []
    for heading in names:
        matches = match_heading(header, heading)
        if not matches or (heading and len(matches) > 1):
            raise _heading_error("--names", file, header, heading, len(matches))
        selected.append(max(matches, key=lambda k: sum(any(cells[k : k + 1]) for _, cells in body)))
    return tuple(selected)


def _heading_error(key: str, file: str, header: Sequence[str], heading: str, count: int) -> Invalid:
    got = f"{file} has {count} columns {format_for_error(heading)}"
    return invalid(key, got, f"one of {format_name_list(header)}{did_you_mean(heading, header)}")
