"""Turn the graphs and frames in the section of a network into the plain data that a scenario holds."""

from collections import Counter
from typing import Any

import networkx as nx

from vicinal.interface.errors import invalid
from vicinal.topologies._files.table_loading import normalise_name
from vicinal.topologies._sections.network_objects import ROWS, wrap_backbone, wrap_flows
from vicinal.topologies._sections.overrides import to_builtin_types
from vicinal.topologies._tables.agent_table import AGENT_COLUMN, read_data_frame

# The heading of a frame's index, and of the first column of a file that pandas has written.
INDEX_COLUMN = "Unnamed: 0"


def spell_out_objects(section: dict[str, Any]) -> None:
    """Edit ``backbone`` and ``flows`` of an unvalidated ``[environment]``, so that JSON can hold them."""
    if "backbone" in section:
        section["backbone"] = backbone = wrap_backbone(section["backbone"])
        if isinstance(backbone, dict) and isinstance(graph := backbone.get("edges"), nx.Graph):
            listed = _list_graph(graph, directed=backbone.get("directed") is True)
            section["backbone"] = listed | backbone | {"edges": listed["edges"]}
    if "flows" in section:
        section["flows"] = flows = wrap_flows(section["flows"])
        if isinstance(flows, dict) and not isinstance(flows.get(ROWS, {}), dict | list):
            flows[ROWS] = _list_rows(flows[ROWS])


def _list_graph(graph: nx.Graph, *, directed: bool) -> dict[str, Any]:
    """Return the keys of a backbone for a graph. Its self-loops are on no route.

    Args:
        directed: whether the backbone is declared so, in which case an undirected edge goes both ways.
    """
    for name, count in Counter(map(str, graph)).items():
        if count > 1:
            raise invalid(
                "environment.backbone", f"two nodes of the graph read {name!r}", "names that differ"
            )
    if directed:
        graph = graph.to_directed(as_view=True)
    edges = [[a, b, _select_scalars(attributes)] for a, b, attributes in graph.edges(data=True) if a != b]
    listed: dict[str, Any] = to_builtin_types({"nodes": list(graph), "edges": edges})
    return listed | {"directed": graph.is_directed(), "multigraph": graph.is_multigraph()}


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
