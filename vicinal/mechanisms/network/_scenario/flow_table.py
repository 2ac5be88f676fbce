"""Read a table with a row for each flow of a network, and write its flows and utilities into the scenario."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal.interface import plugins
from vicinal.interface.errors import Invalid, format_for_error, format_key_path, format_name_list, invalid
from vicinal.interface.suggestions import closest_name
from vicinal.mechanisms.network._scenario.python_objects import INDEX_COLUMN
from vicinal.topologies._files.edge_lists import locate_usual_ends
from vicinal.topologies._files.table_loading import SUMMARY_LABEL_PATTERN, normalise_column_name
from vicinal.topologies._loading.scenario_inputs import map_ids_to_node_names
from vicinal.topologies._loading.table_insertion import insert_agent_table
from vicinal.topologies._sections.key_paths import is_overridden, list_noted_names, look_up
from vicinal.topologies._sections.merging import merge
from vicinal.topologies._sections.network_objects import ROWS
from vicinal.topologies._sections.overrides import add_table_origins
from vicinal.topologies._sections.value_types import format_node
from vicinal.topologies._tables.agent_table import (
    AGENT_COLUMN,
    AgentRow,
    is_file_reference,
    read_data_frame,
    restore_node_name,
    validate_file_reference,
)
from vicinal.topologies._tables.column_types import AgentTableFile, convert_cells
from vicinal.topologies._tables.parsed_agents import ParsedAgents
from vicinal.topologies._tables.table_file import Records, find_column, read_cells

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.topologies._tables.column_types import ColumnType

_KEY = "environment.flows"
_UTILITIES_PATH = ("environment", "valuations", "agents")
# The keys of a flow, by their own headings. These outrank the other headings of an edge's ends.
_FLOW_KEYS = {"source": "from", "target": "to"} | {
    key: key for key in ("from", "to", "path", "coefficient", "group")
}
# The first of these headings that a table has names its flows.
_NAME_HEADINGS = (
    AGENT_COLUMN,
    "flow",
    "flowid",
    "flowname",
    "name",
    "id",
    normalise_column_name(INDEX_COLUMN),
)
# A table with one of these columns also gives the flows' utilities.
_UTILITY_HEADINGS = frozenset({"family", "w", "s", "alpha", "theta", "sigma", "function", "class"})
_CODE_KEYS = ("function", "gradient")


def inline_flow_table(data: dict[str, Any], folder: Path, origins: Mapping[str, str]) -> ParsedAgents:
    """If ``environment.flows`` names a file or holds rows, replace it with their flows.

    Any flows that it lists beside the table amend the rows, as do those that overrides have set. A listed
    flow may have a table's headings as its keys.

    Raises:
        Invalid: naming the row and the column.
    """
    section = data["environment"]
    table = section.get("flows")
    if not isinstance(table, dict):
        return ParsedAgents()
    listed = _select_listed_flows(table)
    code = {key: table[key] for key in _CODE_KEYS if key in table and key not in listed}
    reference = {key: x for key, x in table.items() if key not in listed and key not in code}
    notes: list[str] = []
    headings, records = _read_table(reference, folder, notes)
    rows = {row.agent: row for row in _name_rows(records, headings, notes)}

    flows: dict[str, Any] = {}
    places = {}
    for name, row in rows.items():
        flows[name] = _pop_flow_cells(row, headings)
        places[format_key_path(("environment", "flows", name))] = f"{_KEY}, {row.place}"
    for name, entry in listed.items():
        flow, utility = _split_listed_flow(name, entry, origins)
        if flow or not utility:
            flows[name] = merge(flows.get(name), flow)
        if utility:
            rows.setdefault(name, AgentRow("", name, {})).said.update(utility)
    section["flows"] = flows

    others = list(dict.fromkeys(name for row in rows.values() for name in row.said))
    if code or not _UTILITY_HEADINGS.isdisjoint(map(normalise_column_name, others)):
        with_code = [replace(row, said=code | row.said) for row in rows.values() if code or row.said]
        utilities = _insert_utilities(data, with_code, folder, origins)
        places |= {key: place.replace("utilities", _KEY, 1) for key, place in utilities.places.items()}
        notes += utilities.notes
    elif others:
        notes.append(f"columns that are not read: {format_name_list(others)}")
    return ParsedAgents(frozenset(flows), add_table_origins(origins, places), tuple(notes))


def _select_listed_flows(table: dict[str, Any]) -> dict[str, Any]:
    """Return the entries of ``environment.flows`` that are flows, and no keys of its file or frame."""
    if not (is_file_reference(table) or isinstance(table.get(ROWS), list)):
        return table
    return {
        name: x
        for name, x in table.items()
        if isinstance(x, dict) and name not in AgentTableFile.model_fields
    }


def _read_table(
    reference: Mapping[str, Any], folder: Path, notes: list[str]
) -> tuple[dict[str, str], Records]:
    """Return the headings and the rows of the file or frame, which are empty if there is neither."""
    if is_file_reference(reference):
        return _read_file(validate_file_reference(reference, _KEY), folder, notes)
    return _read_rows(reference) if reference else ({}, [])


def _split_listed_flow(name: str, flow: Any, origins: Mapping[str, str]) -> tuple[Any, dict[str, Any]]:
    """Return a listed flow under the keys of ``FlowSection``, and the keys of its utility, if it has one."""
    if not isinstance(flow, dict) or flow.keys() <= set(_FLOW_KEYS.values()):
        return flow, {}
    keys = {heading: _FLOW_KEYS.get(normalise_column_name(str(heading))) for heading in flow}
    if not {"from", "to"} <= set(keys.values()):
        keys |= {heading: key for key, heading in _find_usual_ends(list(map(str, flow))).items()}
    path = ("environment", "flows", name)
    headings: dict[str, str] = {}
    for heading, key in keys.items():
        # An override replaces the key that it means, however the scenario spells it.
        if key in headings and format_key_path((*path, heading)) not in origins:
            got = f"{headings[key]!r} and {heading!r} both give {key}"
            raise invalid(format_key_path(path), got, "one of them")
        if key is not None:
            headings[key] = heading
    own = {key: flow[heading] for key, heading in headings.items()}
    others = {heading: value for heading, value in flow.items() if keys[heading] is None}
    if _UTILITY_HEADINGS.isdisjoint(others):
        return own | others, {}  # validation refuses any others
    return own, others


def _read_file(table: AgentTableFile, folder: Path, notes: list[str]) -> tuple[dict[str, str], Records]:
    """Return the headings of ``_match_headings``, and the rows. Names stay text, even ``NA`` and ``007``."""
    header, records, separator, _ = read_cells(table, folder, _KEY, notes)
    wanted = table.columns if isinstance(table.columns, dict) else {x: x for x in table.columns or header}
    renamed = {new: find_column(old, header, f"{_KEY}.columns") for new, old in wanted.items()}
    if table.agent is not None:
        column = find_column(table.agent, header, f"{_KEY}.agent")
        renamed = {new: old for new, old in renamed.items() if old != column} | {AGENT_COLUMN: column}
    _keep_known_columns(header, renamed)
    records = [
        (place, {new: cells[old] for new, old in renamed.items() if old in cells}) for place, cells in records
    ]
    headings = _match_headings(list(renamed))
    records = _drop_totals(records, headings, notes)
    types: dict[str, ColumnType] = {
        find_column(name, list(renamed), f"{_KEY}.types"): kind for name, kind in (table.types or {}).items()
    }
    for key in headings.keys() - {"path", "coefficient"}:
        types[headings[key]] = "text"
    convert_cells(records, table, types, renamed, separator, _KEY, notes)
    return headings, records


def _keep_known_columns(header: Sequence[str], renamed: dict[str, str]) -> None:
    """Add the columns that describe a flow to ``renamed``, unless it has others for their keys."""
    chosen = {_FLOW_KEYS.get(normalise_column_name(name)) for name in renamed}
    keys = {heading: _FLOW_KEYS.get(normalise_column_name(heading)) for heading in header}
    if not {"from", "to"} <= chosen | set(keys.values()):
        keys |= {heading: key for key, heading in _find_usual_ends(header).items()}
    for heading, key in keys.items():
        is_name = AGENT_COLUMN not in renamed and normalise_column_name(heading) in _NAME_HEADINGS
        if (is_name or (key is not None and key not in chosen)) and heading not in renamed.values():
            renamed.setdefault(heading, heading)


def _find_usual_ends(header: Sequence[str]) -> dict[str, str]:
    """Return the headings for ``from`` and ``to`` that a table of edges would have, or nothing."""
    if (ends := locate_usual_ends(header)) is None:
        return {}
    if normalise_column_name(header[ends[0]]) == "head":  # as in a table of edges, the first of them sends
        ends = min(ends), max(ends)
    return {"from": header[ends[0]], "to": header[ends[1]]}


def _read_rows(reference: Mapping[str, Any]) -> tuple[dict[str, str], Records]:
    for key in reference.keys() - {ROWS}:
        raise invalid(f"{_KEY}.{key}", "given beside a frame", "such a key only beside file")
    if (frame := read_data_frame(reference[ROWS], _KEY)) is None:
        raise invalid(_KEY, f"got {format_for_error(reference[ROWS])}", "a dict of columns for each flow")
    header, records = frame
    return _match_headings(header), records


def _match_headings(header: Sequence[str]) -> dict[str, str]:
    """Return the heading of each key of a flow that the table has, and under ``agent`` that of the names."""
    headings: dict[str, str] = {}
    for heading in header:
        key = _FLOW_KEYS.get(normalise_column_name(heading))
        if key is not None and headings.setdefault(key, heading) != heading:
            raise invalid(
                _KEY, f"the columns {headings[key]!r} and {heading!r} both give {key}", "one of them"
            )
    if not headings.keys() >= {"from", "to"}:
        ends = _find_usual_ends(header)
        if all(headings.get(key, heading) == heading for key, heading in ends.items()):
            headings |= ends
    if not headings.keys() >= {"from", "to"}:
        expected = f'the columns source and target, which {_KEY}.columns = {{ source = "A", ... }} can rename'
        raise invalid(_KEY, f"has the columns {format_name_list(header)}", expected)
    absent = [key for key in ("coefficient", "group") if key not in headings]
    for heading in header:
        if key := closest_name(normalise_column_name(heading), absent):
            raise invalid(_KEY, f"has the column {heading!r}", f"{key!r}, or a heading that differs more")
    by_name = {normalise_column_name(heading): heading for heading in reversed(header)}
    if name := next((name for name in _NAME_HEADINGS if name in by_name), None):
        headings[AGENT_COLUMN] = by_name[name]
    return headings


def _drop_totals(records: Records, headings: Mapping[str, str], notes: list[str]) -> Records:
    """Leave out rows of totals and footnotes. No flow is lost so, since they lack an end."""
    kept = []
    for place, cells in records:
        label = next(iter(cells.values()), "")
        has_ends = headings["from"] in cells and headings["to"] in cells
        is_footnote = len(cells) < 2 and (not cells or " " in label)
        if not has_ends and (is_footnote or SUMMARY_LABEL_PATTERN.fullmatch(label)):
            notes.append(f"{place} ({format_for_error(label)}) is left out")
        else:
            kept.append((place, cells))
    return kept


def _name_rows(records: Records, headings: Mapping[str, str], notes: list[str]) -> list[AgentRow]:
    """Return the rows with their flows' names. Without a column of names, they are numbered from 0."""
    column = headings.get(AGENT_COLUMN)
    if column is not None and column != INDEX_COLUMN and normalise_column_name(column) != AGENT_COLUMN:
        notes.append(f"the column {column!r} names the rows")
    rows: dict[str, AgentRow] = {}
    for number, (place, cells) in enumerate(records):
        cell = number if column is None else cells.pop(column, "")
        cells.pop(INDEX_COLUMN, None)
        name = str(format_node(restore_node_name(cell)))
        if not name.strip():
            raise invalid(_KEY, f"{place} has no {column!r}", "a name in every row")
        if name in rows:
            got = f"{rows[name].place} and {place} are both named {format_for_error(name)}"
            raise invalid(_KEY, got, f"a name of its own for each flow, in the column {AGENT_COLUMN!r}")
        rows[name] = AgentRow(place, name, cells)
    return list(rows.values())


def _pop_flow_cells(row: AgentRow, headings: Mapping[str, str]) -> dict[str, object]:
    """Remove the cells that describe a flow from its row, and return them by key."""
    flow = {}
    for key, heading in headings.items():
        if key != AGENT_COLUMN and (cell := row.said.pop(heading, "")) != "":
            # A frame has floats in a column of integers with gaps, and these become integers again.
            flow[key] = cell if isinstance(cell, list) else restore_node_name(cell)
        elif key in ("from", "to"):
            raise invalid(_KEY, f"{row.place} has no {heading!r}", "both ends in every row")
    return flow


def _insert_utilities(
    data: dict[str, Any], rows: list[AgentRow], folder: Path, origins: Mapping[str, str]
) -> ParsedAgents:
    """Write the rows into ``environment.valuations.agents``, where the entries so far amend them.

    If an override has given the table, its rows replace the entries that the scenario has.
    """
    read: dict[str, Any] = {"environment": {}}
    try:
        parsed = insert_agent_table(read, plugins.environment("network"), rows, None, code_folder=folder)
    except Invalid as error:
        raise Invalid(*(replace(problem, key=_KEY) for problem in error.problems)) from None
    valuations = data["environment"].setdefault("valuations", {})
    stated = valuations.get("agents", {}) if isinstance(valuations, dict) else None
    if not isinstance(stated, dict):
        return parsed  # validation reports it
    if _KEY in origins or f"{_KEY}.file" in origins:
        stated = _select_overridden(stated, _UTILITIES_PATH, origins)
    names = list_noted_names(data) or map_ids_to_node_names(data, folder) or {}
    utilities = look_up(read, _UTILITIES_PATH)
    for agent, entry in stated.items():
        name = agent if agent in utilities else str(names.get(agent, agent))
        utilities[name] = merge(utilities.get(name), entry)
    valuations["agents"] = utilities
    return parsed


def _select_overridden(table: Mapping[str, Any], path: Sequence[str], origins: Mapping[str, str]) -> Any:
    """Return the entries of nested tables that overrides have set."""
    selected = {}
    for name, entry in table.items():
        if is_overridden(format_key_path((*path, name)), origins):
            selected[name] = entry
        elif isinstance(entry, dict) and (inner := _select_overridden(entry, (*path, name), origins)):
            selected[name] = inner
    return selected
