"""Turn the graphs and frames in the section of a network into the plain data that a scenario holds."""

from collections import Counter
from typing import Any

import networkx as nx

from vicinal.interface.errors import format_got, invalid
from vicinal.mechanisms.network._scenario.backbone import select_points
from vicinal.topologies._files.edge_lists import find_direction_column, read_directions
from vicinal.topologies._files.table_loading import normalise_name
from vicinal.topologies._python_api.edge_sources import read_edge_table
from vicinal.topologies._sections.network_objects import ROWS, wrap_backbone, wrap_flows
from vicinal.topologies._sections.overrides import to_builtin_types
from vicinal.topologies._tables.agent_table import AGENT_COLUMN, read_data_frame

# The heading of a frame's index, and of the first column of a file that pandas has written.
INDEX_COLUMN = "Unnamed: 0"
_EDGES = "environment.backbone.edges"


def spell_out_objects(section: dict[str, Any]) -> None:
    """Edit ``backbone`` and ``flows`` of an unvalidated ``[environment]``, so that JSON can hold them."""
    if "backbone" in section:
        section["backbone"] = backbone = wrap_backbone(section["backbone"])
        edges = backbone.get("edges") if isinstance(backbone, dict) else None
        if isinstance(edges, nx.Graph):
            listed = _list_graph(edges)
            section["backbone"] = listed | backbone | {"edges": listed["edges"]}
        elif frame := read_data_frame(edges, _EDGES):
            section["backbone"] = backbone | {"edges": [cells for _, cells in frame[1]]}
    if "flows" in section:
        section["flows"] = flows = wrap_flows(section["flows"])
        if isinstance(flows, dict) and read_data_frame(flows.get("file"), "environment.flows.file"):
            raise invalid(
                "environment.flows.file", "got a frame", "a file's path, or the frame as flows itself"
            )
        if isinstance(flows, dict) and not isinstance(flows.get(ROWS, {}), dict | list):
            flows[ROWS] = _list_rows(flows[ROWS])


def inline_edge_rows(section: dict[str, Any]) -> list[str]:
    """If the backbone's edges are the rows of a frame, list them as a scenario does. Return the notices."""
    backbone = section.get("backbone")
    if not isinstance(backbone, dict) or not (frame := read_data_frame(backbone.get("edges"), _EDGES)):
        return []
    header, records = frame
    names = backbone.get("columns") or ()
    if not (isinstance(names, list | tuple) and len(names) != 1 and all(isinstance(x, str) for x in names)):
        raise invalid("environment.backbone.columns", format_got(names), "a list of two or three headings")
    notes: list[str] = []
    try:
        arcs, begins_at_head = read_edge_table(header, records, notes, names[:2])
        directions: list[bool | None] = [None] * len(arcs)
        if (column := find_direction_column(header)) is not None:
            cells = [(f"the edge {a} -- {b}", table.get(header[column])) for a, b, table in arcs]
            directions = read_directions(header[column], cells)
    except ValueError as error:
        raise invalid(_EDGES, str(error), "a frame with a row for each edge") from None
    edges = [
        [b, a, table, one_way] if begins_at_head else [a, b, table, one_way]
        for (a, b, table), one_way in zip(arcs, directions, strict=True)
        if a != b
    ]
    listed: dict[str, Any] = {
        "nodes": [*dict.fromkeys(end for arc in arcs for end in arc[:2])],
        "multigraph": True,
        "format": "edges",  # unlike edges that a user has listed, these get the notices of a file
    }
    if len(names) > 2:
        if backbone.get("capacity_by") not in (None, names[2]):
            got = "given beside a third entry of environment.backbone.columns"
            raise invalid("environment.backbone.capacity_by", got, "one of them")
        listed["capacity_by"] = names[2]
    section["backbone"] = listed | backbone | {"edges": edges}
    return notes


def _list_graph(graph: nx.Graph) -> dict[str, Any]:
    """Return the keys of a backbone for a graph. Its self-loops are on no route."""
    for name, count in Counter(map(str, graph)).items():
        if count > 1:
            raise invalid(
                "environment.backbone", f"two nodes of the graph read {name!r}", "names that differ"
            )
    one_way = graph.is_directed()
    edges = [[a, b, _select_scalars(table), one_way] for a, b, table in graph.edges(data=True) if a != b]
    listed: dict[str, Any] = to_builtin_types({"nodes": list(graph), "edges": edges})
    if points := select_points({str(node): to_builtin_types(pos) for node, pos in graph.nodes(data="pos")}):
        listed["pos"] = points
    return listed | {"multigraph": graph.is_multigraph()}


def _select_scalars(attributes: dict[Any, Any]) -> dict[str, Any]:
    plain: dict[str, Any] = to_builtin_types(attributes)
    return {name: value for name, value in plain.items() if isinstance(value, int | float | str)}


def _list_rows(frame: Any) -> Any:
    """Return the rows of a frame as dicts without their empty cells, or else the value for validation."""
    if (table := read_data_frame(frame, "environment.flows")) is None:
        return frame
    header, records = table
    rows = [cells for _, cells in records]
    if not hasattr(frame, "iloc") or AGENT_COLUMN in map(normalise_name, header):
        return rows
    heading = INDEX_COLUMN if frame.index.name is None else AGENT_COLUMN
    labels = to_builtin_types(frame.index.tolist())
    return [{heading: label} | cells for label, cells in zip(labels, rows, strict=True)]
