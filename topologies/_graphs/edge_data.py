"""Normalise the nodes and edges that a scenario lists, so that it accepts the graphs of ``vicinal.run``."""

from __future__ import annotations

from typing import Any

from vicinal.topologies._files.naming import assign_agent_ids


def normalise_listed_graph(section: dict[str, Any]) -> dict[str, Any]:
    """Return the ``[topology]`` section with ``nodes``, with ``edges`` as pairs, and with ids for names.

    Nodes may be numbers or any text, and default to the ends of the edges. Edges may be a table of each
    node's neighbours. Anything else is left for validation to report.
    """
    edges = section.get("edges")
    listed = list(edges) if isinstance(edges, dict) else []
    if isinstance(edges, dict) and all(isinstance(others, list | tuple) for others in edges.values()):
        edges = [(node, other) for node, others in edges.items() for other in others]
    if not isinstance(edges, list | tuple):
        return section
    ends = [end for edge in edges if isinstance(edge, list | tuple) for end in edge]
    nodes = section.get("nodes", list(dict.fromkeys(str(end) for end in (*listed, *ends) if _is_name(end))))
    if not isinstance(nodes, list | tuple):
        return section
    ids = assign_agent_ids(dict.fromkeys(str(node) for node in nodes if _is_name(node)))

    def convert(names: Any) -> Any:
        if not isinstance(names, list | tuple):
            return names
        return [ids.get(str(name), str(name)) if _is_name(name) else name for name in names]

    labels, given = {agent: name for name, agent in ids.items() if agent != name}, section.get("labels", {})
    added = {"labels": labels | given} if labels and isinstance(given, dict) else {}
    return section | added | {"nodes": convert(nodes), "edges": [convert(edge) for edge in edges]}


def _is_name(value: object) -> bool:
    return type(value) is int or (isinstance(value, str) and bool(value.strip()))
