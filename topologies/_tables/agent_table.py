"""Read a table with one row per agent from a file, a data frame, an array or a dict."""

import re
from collections.abc import Container, Hashable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import dropwhile
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from vicinal._base.spelling import format_count
from vicinal.interface.errors import Invalid, Problem, format_for_error, format_name_list, invalid
from vicinal.interface.suggestions import did_you_mean
from vicinal.topologies._files.number_formats import is_address, possible_decimal_marks
from vicinal.topologies._files.table_loading import (
    ID_COLUMN_PATTERN,
    SUMMARY_LABEL_PATTERN,
    normalise_column_name,
    normalise_name,
)
from vicinal.topologies._sections.overrides import to_builtin_types
from vicinal.topologies._tables.column_types import AgentTableFile, convert_cells
from vicinal.topologies._tables.table_file import (
    TABLE_FILE_NAME,
    Records,
    check_distinct_columns,
    find_column,
    is_remark_column,
    read_cells,
)
from vicinal.topologies._tables.total_rows import refuse_unlabelled_sums, require_summary

AGENT_COLUMN = "agent"  # the column that identifies the agent
_INDEX = "Unnamed: index"  # A pandas frame's index is treated as an extra column with this name.
_UNNAMED = re.compile(r"Unnamed: (index|[\d.]+)|__index_level_0__")
AGENT_COLUMN_PATTERN = re.compile(
    r"(agent|node|bus|voter|player|household|user|flow|good|link|item|resource)?(s|id|name)?"
)


@dataclass(frozen=True, slots=True)
class AgentRow:
    """One agent's row in the table of input data that the user supplied.

    Attributes:
        place: the location for error messages: ``row 3`` (from 0) in a frame, ``line 4`` in a file.
        agent: the agent's name in the table.
        said: the agent's data. For a frame or file it is column -> value, without empty cells.
        written: column -> its heading in a file and the cell's text.
        stated: the columns whose type the user has stated.
        columns: those of its frame or file in their order, also where its cell is empty.
        units: heading -> its cell in a file's row of units.
    """

    place: str
    agent: Any
    said: Any
    written: Mapping[str, tuple[str, str]] = field(default_factory=dict, compare=False)
    stated: Container[str] = field(default=(), compare=False)
    columns: Sequence[str] = field(default=(), compare=False)
    units: Mapping[str, str] = field(default_factory=dict, compare=False)

    def with_empty_cells(self) -> AgentRow:
        """Return the row with None for each empty cell, if it is from a frame or a file."""
        if not self.columns:
            return self
        return replace(self, said={name: self.said.get(name) for name in self.columns})


def read_agent_table(
    table: Any,
    key: str,
    *,
    nodes: Mapping[str, Hashable] | None = None,
    folder: Path = Path(),
    notes: list[str] | None = None,
    is_positional: bool = False,
) -> list[AgentRow]:
    """Read a table of per-agent data from a file or a Python object, and return each row with its agent's
    name.

    Args:
        table: a dict or pandas Series from agent to data, an array in the order of ``nodes``, a list of
            records, a pandas, polars or Arrow-compatible frame, a path, or a dict with the key ``file``.
            A list of ``AgentRow`` has been read already.
        key: the table's name in error messages.
        nodes: agent id -> node, if the graph is known.
        folder: the base of a relative path.
        notes: receives notices about what was left out.
        is_positional: whether the chosen columns of a file become a list, in which an empty one would shift
            those after it.

    Raises:
        Invalid: if the table has an unsupported type or does not identify the agents.
    """
    if isinstance(table, list) and table and isinstance(table[0], AgentRow):
        return table
    notes = [] if notes is None else notes
    needs_names = not isinstance(table, Mapping) or is_file_reference(table)
    names = {normalise_name(str(name)) for pair in (nodes or {}).items() if needs_names for name in pair}
    if isinstance(table, str | Path) or (is_file_reference(table) and "file" not in names):
        return _read_file(
            validate_file_reference(table, key), folder, key, names, notes, is_positional=is_positional
        )
    if isinstance(table, Mapping):
        return [AgentRow("", agent, to_builtins_keeping_labels(values)) for agent, values in table.items()]
    if hasattr(table, "iloc") and table.ndim == 1:
        return [
            AgentRow(f"row {k}", i, to_builtins_keeping_labels(x)) for k, (i, x) in enumerate(table.items())
        ]
    if frame := read_data_frame(table, key):
        return _read_frame(table, *frame, names, key, notes)
    return _read_unnamed_rows(table, nodes, key, notes)


def _read_frame(
    frame: Any, header: list[str], records: Records, names: set[str], key: str, notes: list[str]
) -> list[AgentRow]:
    """Return the rows of a data frame. The index of a pandas frame may name them, and does if it is named."""
    if hasattr(frame, "iloc") and AGENT_COLUMN not in map(normalise_name, header):
        header.append(_INDEX)
        for (_, row), label in zip(records, frame.index.tolist(), strict=True):
            row[_INDEX] = label
    has_named_index = _INDEX in header and frame.index.name is not None
    column = _INDEX if has_named_index else _find_agent_column(header, records, names, key, notes)
    rows = build_agent_rows(records, column, names, key, notes)
    columns = _list_data_columns(header, column, rows)
    return [replace(row, columns=columns) for row in rows]


def _list_data_columns(header: Sequence[str], agent_column: str, rows: Sequence[AgentRow]) -> list[str]:
    """Return the named columns beside that of the agents, except one for remarks in which nobody wrote."""
    filled = {name for row in rows for name in row.said}
    return [
        name
        for name in header
        if name != agent_column and not _UNNAMED.fullmatch(name)
        if name in filled or not is_remark_column(name)
    ]


def _read_unnamed_rows(
    table: object, nodes: Mapping[str, Hashable] | None, key: str, notes: list[str]
) -> list[AgentRow]:
    """Give the rows of an array to the nodes: by number if these are 0, 1, ..., and else in their order."""
    entries = to_builtin_types(table)
    if not isinstance(entries, list):
        expected = "a frame, an array, the path of a table, or a dict with one row per agent"
        raise invalid(key, f"got {type(table).__name__} {format_for_error(table)}", expected)
    if nodes is None or len(entries) != len(nodes):
        expected = f"{len(nodes)}, one for each node" if nodes else "a table that names the agents"
        raise invalid(key, f"got {format_count(len(entries), 'row')} without names", expected)
    order = list(nodes.values())
    if set(order) == set(range(len(order))):
        order = list(range(len(order)))
    else:
        notes.append(
            f"the rows have no names and go to {format_name_list(list(map(str, order)))}, in this order"
        )
    return [AgentRow(f"row {k}", order[k], entry) for k, entry in enumerate(entries)]


def is_file_reference(table: object) -> bool:
    """Return whether ``table`` is a reference to a file, such as ``{"file": "agents.csv"}``, and not the data
    itself.
    """
    return isinstance(table, Mapping) and isinstance(table.get("file"), str | Path)


def validate_file_reference(table: object, key: str) -> AgentTableFile:
    """Return how to read a table, given its path or a dict with the key ``file``. Raises ``Invalid``."""
    keys = to_builtin_types(table) if isinstance(table, Mapping) else {"file": table}
    try:
        return AgentTableFile.model_validate(keys | {"file": str(keys["file"])})
    except ValidationError as error:
        name, fields = str(error.errors()[0]["loc"][0]), AgentTableFile.model_fields
        value = format_for_error(keys[name])
        if name in fields:
            raise invalid(f"{key}.{name}", f"got {value}", str(fields[name].description)) from None
        known = f"only the keys {', '.join(fields)}{did_you_mean(name, fields)}"
        raise Invalid(
            Problem(f"{key}.{name}", f"unknown key with value {value}", known, _case="unknown-key")
        ) from None


def _read_file(
    table: AgentTableFile, folder: Path, key: str, names: set[str], notes: list[str], *, is_positional: bool
) -> list[AgentRow]:
    header, records, separator, units = read_cells(table, folder, key, notes)
    if key == "capacities" and any(possible_decimal_marks(name) and name != "0" for name in header):
        raise invalid(
            key, f"{table.file}: begins with {format_name_list(header)}", "a header such as good,capacity"
        )
    if table.agent is None:
        _check_layout(table.file, header, records, names, key)
        column = _find_agent_column(header, records, names, key, notes)
    else:
        column = find_column(table.agent, header, f"{key}.agent")
    rows = build_agent_rows(records, column, names, key, notes)
    headings = {name: name for name in header}
    columns = _list_data_columns(header, column, rows)
    if table.columns:
        wanted = table.columns if isinstance(table.columns, dict) else {name: name for name in table.columns}
        headings = {new: find_column(old, header, f"{key}.columns") for new, old in wanted.items()}
        columns = [new for new, old in headings.items() if old != column]
        if is_positional:
            _require_no_gap(rows, column, list(headings.values()), table, key)
        rows = [_select_cells(row, headings) for row in rows]
    types = _read_stated_types(table, header, headings, key)
    for k, row in enumerate(rows):
        written = {name: (headings[name], cell) for name, cell in row.said.items()}
        rows[k] = AgentRow(row.place, row.agent, row.said, written, types, columns, units)
    convert_cells([(row.place, row.said) for row in rows], table, types, headings, separator, key, notes)
    return rows


def _require_no_gap(
    rows: Sequence[AgentRow],
    agent_column: str | None,
    headings: Sequence[str],
    table: AgentTableFile,
    key: str,
) -> None:
    """Refuse an empty column before a filled one, whose values would move to its position."""
    filled = {agent_column, *(heading for row in rows for heading in row.said)}
    up_to_last_value = dropwhile(lambda heading: heading not in filled, reversed(headings))
    if empty := [heading for heading in up_to_last_value if heading not in filled]:
        got = f"the column {empty[-1]!r} of {table.file} is empty in all rows"
        raise invalid(f"{key}.columns", got, "only columns with a value for each agent")


def _select_cells(row: AgentRow, headings: Mapping[str, str]) -> AgentRow:
    """Return a row with only the cells under these headings, by their new names."""
    cells = {new: row.said[old] for new, old in headings.items() if old in row.said}
    return AgentRow(row.place, row.agent, cells)


def _read_stated_types(
    table: AgentTableFile, header: list[str], headings: Mapping[str, str], key: str
) -> dict[str, Any]:
    """Return the types by the columns' new names. The user may state them by either name."""
    stated = {
        find_column(name if name in header else headings.get(name, name), header, f"{key}.types"): kind
        for name, kind in (table.types or {}).items()
    }
    return {name: stated[heading] for name, heading in headings.items() if heading in stated}


def _check_layout(file: str, header: Sequence[str], records: Records, names: set[str], key: str) -> None:
    """Raise ``Invalid`` if a table lacks its header, or has the agents in columns instead of rows."""
    first, *others = map(normalise_name, header)
    cells = {normalise_name(cell) for _, row in records for cell in row.values()}
    below = {normalise_name(row.get(header[0], "")) for _, row in records}
    if first in names - below and below <= names and all(map(possible_decimal_marks, others)):
        raise invalid(
            key,
            f"{file}: begins with the row of {format_for_error(header[0])}",
            "a header such as agent,value",
        )
    words = {cell for cell in cells if not possible_decimal_marks(cell)}
    if len(others) > 1 and set(others) == names & set(others) and below <= words and not words & names:
        raise invalid(
            key, f"{file}: has a column for each agent", "a row for each agent; transpose the table"
        )


def read_data_frame(table: Any, key: str) -> tuple[list[str], Records] | None:
    """Return the column names and the rows of a data frame, a structured array or a list of dicts. Return
    None for any other object.
    """
    if hasattr(table, "to_dicts"):  # polars
        records = table.to_dicts()
    elif hasattr(table, "iloc") and table.ndim == 2:  # pandas
        check_distinct_columns(list(map(str, table.columns)), key)
        records = table.to_dict("records") or [{}] * len(table)
    elif fields := getattr(getattr(table, "dtype", None), "names", None):  # a structured array
        records = [dict(zip(fields, row, strict=True)) for row in table.tolist()]
    elif isinstance(table, list) and table and all(isinstance(row, Mapping) for row in table):
        records = table
    # A plain array or a Series has no named columns, so it is not a frame.
    elif hasattr(table, "tolist") or hasattr(table, "to_list"):
        return None
    elif hasattr(table, "__arrow_c_stream__") or hasattr(table, "__dataframe__"):
        import pyarrow

        arrow = pyarrow.table(table)
        check_distinct_columns(arrow.column_names, key)
        records = arrow.to_pylist()
    else:
        return None
    if not records:
        raise invalid(key, "got a frame without rows", "at least one")
    return list(dict.fromkeys(str(name) for row in records for name in row)), [
        (
            f"row {k}",
            {str(name): to_builtins_keeping_labels(x) for name, x in row.items() if not _is_missing_cell(x)},
        )
        for k, row in enumerate(records)
    ]


def to_builtins_keeping_labels(value: Any) -> Any:
    """Convert a value to built-in numbers, lists and dicts. A pandas Series with a labelled index becomes a
    dict, so that its labels are kept.
    """
    if isinstance(value, float):  # includes NumPy's float64
        return float(value)
    if isinstance(value, dict | Mapping):
        return {str(name): to_builtins_keeping_labels(item) for name, item in value.items()}
    if hasattr(value, "iloc") and value.ndim == 1 and value.index.tolist() != list(range(len(value))):
        if not value.index.is_unique:
            raise invalid(
                "Series", f"got the labels {format_for_error(value.index.tolist())}", "distinct labels"
            )
        return to_builtins_keeping_labels(value.to_dict())
    return to_builtin_types(value)


def _is_missing_cell(value: object) -> bool:
    """Return whether a cell is missing: None, NaN, or pandas' NA or NaT."""
    return (
        value is None
        or type(value).__name__ in ("NAType", "NaTType")
        or (isinstance(value, float) and value != value)
    )


def restore_node_name(name: object) -> object:
    """Undo a data frame's type conversion of a node name: 2.0 becomes 2, and a list becomes a tuple."""
    if isinstance(name, list):
        return tuple(name)
    return int(name) if isinstance(name, float) and name.is_integer() else name


def _find_agent_column(
    header: Sequence[str], records: Records, names: set[str], key: str, notes: list[str]
) -> str:
    """Find the table column that holds the agents' names, and return its heading.

    ``names`` are the graph's node names, normalised by ``normalise_name`` to ignore case and accents.
    """
    if exact := [column for column in header if normalise_name(column) == AGENT_COLUMN]:
        check_distinct_columns([AGENT_COLUMN] * len(exact), key)
        return exact[0]
    cells = {
        column: [normalise_name(str(restore_node_name(row.get(column, "")))) for _, row in records]
        for column in header
    }
    column = _find_column_of_distinct_names(cells, names, key)
    if column is None:
        column = _find_column_of_repeated_names(cells, names)
    if column is not None:
        if not _UNNAMED.fullmatch(column):
            notes.append(f"the column {column!r} names the rows")
        return column
    if _INDEX in header:
        return _INDEX
    raise invalid(
        key,
        f"{records[0][0]} has no {AGENT_COLUMN!r}, but {format_name_list(list(map(repr, header)))}",
        f"a column {AGENT_COLUMN!r} that names every row, "
        f"or its name as {key}.agent{did_you_mean(AGENT_COLUMN, header)}",
    )


def _find_column_of_distinct_names(cells: Mapping[str, list[str]], names: set[str], key: str) -> str | None:
    """Return the column in which most rows have a name of their own, which must be a node if there is a
    graph. ``cells`` holds each column's normalised cells. Raise ``Invalid`` if two columns fit equally well.
    """
    if len(cells) < 2:
        return None

    def names_most_rows(column: str) -> bool:
        distinct = set(cells[column]) & names if names else set(cells[column])
        return 2 * len(distinct) > len(cells[column])

    for candidates in _rank_name_columns(cells, has_graph=bool(names)):
        fitting = list(filter(names_most_rows, candidates))
        if any(cells[column] != cells[fitting[0]] for column in fitting):
            got = f"each of the columns {format_name_list(fitting)} could name the rows"
            raise invalid(key, got, f"one column {AGENT_COLUMN!r}, or its name as {key}.agent")
        if fitting:
            return fitting[0]
    return None


def _rank_name_columns(cells: Mapping[str, list[str]], *, has_graph: bool) -> list[list[str]]:
    """Return the columns that may hold names, in groups with the most likely first.

    These are the labels of a pandas index, columns with a heading such as "ID", columns of text, an index of
    numbers, and addresses that resemble numbers. Without a graph, any remark is text too, so text counts only
    beside a single column.
    """
    indices = [column for column in cells if _UNNAMED.fullmatch(column) and any(cells[column])]
    labelled_indices = [column for column in indices if not all(map(possible_decimal_marks, cells[column]))]
    texts = []
    if has_graph or len(cells) == 2:
        texts = [column for column in cells if not any(map(possible_decimal_marks, cells[column]))]
    addresses = [column for column in cells if has_graph and any(map(is_address, cells[column]))]
    return [labelled_indices, _find_columns_headed_as_names(cells), texts, indices, addresses]


def _find_columns_headed_as_names(cells: Mapping[str, list[str]]) -> list[str]:
    """Return the columns with a heading such as "household", "Node ID" or "No."."""
    return [
        column
        for column in cells
        if len(column) > 1
        and (
            AGENT_COLUMN_PATTERN.fullmatch(normalise_column_name(column))
            or ID_COLUMN_PATTERN.fullmatch(column)
        )
        and not (_UNNAMED.fullmatch(column) and any(cells[column]))
    ]


def _find_column_of_repeated_names(cells: Mapping[str, list[str]], names: set[str]) -> str | None:
    """Return the column of names in a table with a row for each device, in which a household repeats."""
    headed = _find_columns_headed_as_names(cells)
    if len(headed) != 1:
        return None
    column = cells[headed[0]]
    if len(set(column)) == len(column):
        return None
    fits = 2 * sum(cell in names for cell in column) > len(column) if names else _INDEX not in cells
    return headed[0] if fits else None


def build_agent_rows(
    records: Records, column: str, names: set[str], key: str, notes: list[str]
) -> list[AgentRow]:
    """Convert a table's rows to ``AgentRow`` objects, taking each agent's name from ``column``. Skip rows of
    totals, footnotes and columns without a header.
    """
    rows: list[AgentRow] = []
    agents_cells: list[dict[str, Any]] = []
    unnamed, group_start = False, 0
    # A graph tells agents from totals, unless its nodes take their names from this table.
    has_nodes = any(normalise_name(str(restore_node_name(row.get(column)))) in names for _, row in records)
    for place, row in records:
        first = next(iter(row.values()), "")
        agent = row.pop(column, None)
        row.pop(_INDEX, None)
        values = {name: value for name, value in row.items() if not _UNNAMED.fullmatch(name)}
        unnamed |= len(values) < len(row)
        label = str(first if agent is None else restore_node_name(agent))
        footnote = not values and (agent is None or (bool(names) and " " in label))
        if normalise_name(label) not in names and (SUMMARY_LABEL_PATTERN.fullmatch(label) or footnote):
            named = f"{place} ({format_for_error(label)})"
            if agent is not None and not has_nodes:
                require_summary(named, label, values, agents_cells, group_start, key)
            notes.append(f"{named} is left out")
            group_start = len(rows)
        elif agent is None:
            raise invalid(key, f"{place} has no {column!r}", "a name in every row")
        else:
            rows.append(AgentRow(place, agent, values))
            agents_cells.append(values)
    if not rows:
        raise invalid(key, "got only totals and remarks", "rows of data")
    if not has_nodes:
        last = f"{rows[-1].place} ({format_for_error(rows[-1].agent)})"
        refuse_unlabelled_sums(last, agents_cells, key)
    if unnamed:
        notes.append("columns without a name are not read")
    return rows


def nest_dotted_columns(said: Mapping[str, Any]) -> dict[str, Any]:
    """Convert dotted column names to nested dicts and lists.

    For example, ``theta.0`` and ``theta.1`` become the list ``theta``, one entry per good, as in a run's
    record. Beside ``power.unit``, a file's name under ``power`` stands for ``power.file``.

    Raises:
        ValueError: with a name that is both a column and a prefix of other columns.
    """
    nested: dict[str, Any] = {}
    prefixes = {name.partition(".")[0] for name in said if "." in name}
    for name, value in said.items():
        file = name in prefixes and isinstance(value, str) and TABLE_FILE_NAME.fullmatch(value)
        *tables, last = (name, "file") if file else name.split(".")
        current = nested
        for table in tables:
            current = current.setdefault(table, {})
            if not isinstance(current, dict):
                raise ValueError(table)
        if last in current:
            raise ValueError(last)
        current[last] = value
    return {name: _numbered_dicts_to_lists(value) for name, value in nested.items()}


def _numbered_dicts_to_lists(value: object) -> object:
    """Convert dicts with the keys "0", "1", ... to lists, recursively."""
    if not isinstance(value, dict):
        return value
    if value and all(str(k) in value for k in range(len(value))):
        return [value[str(k)] for k in range(len(value))]
    return {name: _numbered_dicts_to_lists(item) for name, item in value.items()}
