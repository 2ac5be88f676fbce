"""Read a table with one row per agent from a data frame, a CSV file or a dict."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal.interface.errors import Invalid, Problem, shown
from vicinal.interface.nearest import did_you_mean
from vicinal.topologies.files.amounts import amount, decimal_point
from vicinal.topologies.files.cells import rows_of
from vicinal.topologies.files.sheet import Unreadable
from vicinal.topologies.overrides import plain
from vicinal.topologies.text import NotText, decode

if TYPE_CHECKING:
    from collections.abc import Iterable

AGENT = "agent"  # the column that identifies the agent
_NUMBER = re.compile(r"[-+]?[\d.,]*\d[\d.,]*([eE][-+]?\d+)?\Z")


@dataclass(frozen=True, slots=True)
class AgentRow:
    """One agent's row of a table.

    Attributes:
        place: the location for error messages: ``row 3`` (from 0) in a frame, ``line 4`` in a file.
        agent: the agent's name in the table.
        said: the agent's data. For a frame or file it is column -> value, without empty cells.
    """

    place: str
    agent: Any
    said: Any


def read(table: Any, key: str) -> list[AgentRow]:
    """Return the rows of a table.

    Args:
        table: a dict from agent to data, the path of a CSV file, or a pandas, polars or Arrow-compatible
            frame. The column ``agent`` identifies the agents; a pandas frame may use its index instead.
        key: the table's name in error messages.

    Raises:
        Invalid: if the table has an unsupported type or does not identify the agents.
    """
    if isinstance(table, Mapping):
        return [AgentRow("", agent, _keep_labels(said)) for agent, said in table.items()]
    if isinstance(table, str | Path):
        return _named(_of_file(Path(table), key), key)
    if hasattr(table, "to_dicts"):  # polars
        records, index = table.to_dicts(), None
    elif hasattr(table, "iloc") and hasattr(table, "columns"):  # pandas
        if not table.columns.is_unique:
            twice = next(
                name for name, more in zip(table.columns, table.columns.duplicated(), strict=True) if more
            )
            raise Invalid(Problem(key, f"got the column {shown(twice)} twice", "distinct column names"))
        records, index = table.to_dict("records"), table.index.tolist()
    elif hasattr(table, "__arrow_c_stream__") or hasattr(table, "__dataframe__"):
        import pyarrow

        records, index = pyarrow.table(table).to_pylist(), None
    else:
        expected = "a frame, the path of a CSV file, or a dict with one row per agent"
        raise Invalid(Problem(key, f"got {type(table).__name__} {shown(table)}", expected))
    rows = [
        (
            f"row {k}",
            {str(name): _keep_labels(value) for name, value in record.items() if not _missing(value)},
        )
        for k, record in enumerate(records)
    ]
    if index is not None and not any(str(name).casefold() == AGENT for name in table.columns):
        return [AgentRow(place, agent, said) for (place, said), agent in zip(rows, index, strict=True)]
    return _named(rows, key)


def _keep_labels(value: Any) -> Any:
    """Convert as ``plain`` does, except that a pandas Series with labels becomes a dict."""
    if isinstance(value, Mapping):
        return {str(name): _keep_labels(item) for name, item in value.items()}
    if hasattr(value, "iloc") and value.ndim == 1 and value.index.tolist() != list(range(len(value))):
        if not value.index.is_unique:
            raise Invalid(
                Problem("Series", f"got the labels {shown(value.index.tolist())}", "distinct labels")
            )
        return _keep_labels(value.to_dict())
    return plain(value)


def _missing(value: Any) -> bool:
    """Return whether a cell is missing: None, NaN, or pandas' NA or NaT."""
    return (
        value is None
        or type(value).__name__ in ("NAType", "NaTType")
        or (isinstance(value, float) and value != value)
    )


def _named(rows: Iterable[tuple[str, dict[str, Any]]], key: str) -> list[AgentRow]:
    """Build the rows, taking each agent's name from the column ``agent``."""
    found = []
    for place, said in rows:
        named = next((name for name in said if name.casefold() == AGENT), None)
        if named is None:
            got = f"{place} has no {AGENT!r}, but {', '.join(map(repr, said)) or 'nothing'}"
            raise Invalid(
                Problem(
                    key,
                    got,
                    f"a column {AGENT!r} that names the agent of every row{did_you_mean(AGENT, said)}",
                )
            )
        found.append(AgentRow(place, said.pop(named), said))
    return found


def _of_file(path: Path, key: str) -> list[tuple[str, dict[str, Any]]]:
    """Read the rows below the header of a CSV file, in any common spreadsheet dialect."""
    try:
        (_, header), *lines = rows_of(decode(path.read_bytes()), blanks=False)[0]
    except OSError as error:
        raise Invalid(
            Problem(key, f"{path}: {error.strerror}", "a CSV file with one row per agent")
        ) from None
    except (NotText, Unreadable) as error:
        raise Invalid(Problem(key, f"{path}: {error}", "a CSV file, saved as UTF-8")) from None
    except ValueError:  # the file has no rows, not even a header
        raise Invalid(Problem(key, f"{path}: is empty", "a header and one row per agent")) from None
    if twice := [name for name, count in Counter(header).items() if name and count > 1]:
        raise Invalid(
            Problem(key, f"{path}: got the column {shown(twice[0])} twice", "distinct column names")
        )
    try:
        point = decimal_point(cell for _, cells in lines for cell in cells if _NUMBER.match(cell))
    except ValueError as error:
        expected = "numbers with a decimal point and without thousands separators"
        raise Invalid(Problem(key, f"{path}: {error} can be read in two ways", expected)) from None
    rows = []
    for line, cells in lines:
        if len(cells) > len(header):
            got = f"{path}: line {line} has {len(cells)} cells"
            raise Invalid(Problem(key, got, f"{len(header)}, as many as the header"))
        said = {
            name: _value(cell, point) if name.casefold() != AGENT else cell
            for name, cell in zip(header, cells, strict=False)
            if cell
        }
        rows.append((f"line {line}", said))
    return rows


def _value(cell: str, point: str) -> Any:
    """Parse a cell as an int or a float if it is numeric; otherwise return its text."""
    if not _NUMBER.match(cell):
        return cell
    return int(cell) if cell.lstrip("+-").isdigit() else amount(cell, point)


def nested(said: Mapping[str, Any]) -> dict[str, Any]:
    """Convert dotted column names to nested dicts and lists.

    For example, ``theta.0`` and ``theta.1`` become the list ``theta``, one entry per good, as in a run's
    record.

    Raises:
        ValueError: with a name that is both a column and a prefix of other columns.
    """
    found: dict[str, Any] = {}
    for name, value in said.items():
        *tables, last = name.split(".")
        inside = found
        for table in tables:
            inside = inside.setdefault(table, {})
            if not isinstance(inside, dict):
                raise ValueError(table)
        if last in inside:
            raise ValueError(last)
        inside[last] = value
    return {name: _listed(value) for name, value in found.items()}


def _listed(value: Any) -> Any:
    """Convert dicts with the keys "0", "1", ... to lists, recursively."""
    if not isinstance(value, dict):
        return value
    if value and all(str(k) in value for k in range(len(value))):
        return [value[str(k)] for k in range(len(value))]
    return {name: _listed(item) for name, item in value.items()}
