"""Find the nodes of a user's graph, and accept them where a scenario names agents."""

import math
import re
from collections.abc import Hashable, Iterable, Mapping
from typing import TYPE_CHECKING, Any

from vicinal.interface.errors import invalid
from vicinal.node._values.nodes import key_from_json, key_to_json
from vicinal.topologies._files.naming import assign_agent_ids
from vicinal.topologies._graphs.edge_data import list_stated_nodes
from vicinal.topologies._graphs.graph_attributes import collect_attributes, list_arcs

if TYPE_CHECKING:
    from vicinal.interface._built_graph import BuiltGraph

_PLAIN_INTEGER = re.compile(r"0|-?[1-9][0-9]{0,17}")


def describe_unusable_node(nodes: Iterable[Hashable]) -> str | None:
    """Return the error for the first node that cannot be stored and sent, if there is one."""
    for node in nodes:
        if not is_usable_node(node):
            return (
                f"the graph has the node {node!r:.100}; expected strings, finite numbers and tuples of "
                "those, as nx.convert_node_labels_to_integers gives"
            )
    return None


def is_usable_node(node: Hashable) -> bool:
    """Return whether a node can be stored and sent."""
    return _is_usable(key_to_json(node))


def _is_usable(node: object) -> bool:
    if isinstance(node, list):
        return all(map(_is_usable, node))
    return isinstance(node, str | int) or (isinstance(node, float) and math.isfinite(node))


def read_names_as_nodes(names: Mapping[str, str]) -> dict[str, Any]:
    """Return the nodes of a graph's file by id: integers if all names are plain ones, and else the names."""
    if all(map(_PLAIN_INTEGER.fullmatch, names.values())):
        return {agent: int(name) for agent, name in names.items()}
    return dict(names)


def read_listed_nodes(topology: Mapping[str, Any]) -> dict[str, Any]:
    """Return the nodes of an unvalidated ``[topology]`` that lists its edges, by id."""
    nodes = {str(node): node for node in list_stated_nodes(topology)}
    return {agent: nodes[name] for name, agent in assign_agent_ids(nodes).items()}


def list_agents_as_given(topology: object, built: BuiltGraph) -> list[str]:
    """Return the ids of a validated ``[topology]``'s graph in the user's order. The graph sorts them."""
    noted = dict(getattr(topology, "native_nodes", None) or ())
    return [i for i in dict.fromkeys([*(built.nodes or noted), *built.graph]) if i in built.graph]


def complete_function_sections(data: dict[str, Any]) -> None:
    """Write what a run stores for a user's function into a scenario's unvalidated sections."""
    data["mechanism"].setdefault("keep_arrays", True)
    if isinstance(topology := data.get("topology"), dict) and "edges" in topology:
        topology.pop("sender_first", None)
        _move_edge_attributes(topology)
        note_listed_nodes(topology)


def note_listed_nodes(topology: dict[str, Any]) -> None:
    """Note the listed nodes in ``topology.native_nodes``, because validation replaces them with ids."""
    listed = read_listed_nodes(topology)
    noted = topology.get("native_nodes", {})
    if isinstance(noted, list) and all(isinstance(pair, list) and len(pair) == 2 for pair in noted):
        noted = {str(agent): node for agent, node in noted if str(agent) in listed}
    if isinstance(noted, dict):  # an override may have changed the nodes since
        pairs = noted | {agent: node for agent, node in listed.items() if agent not in noted}
        topology["native_nodes"] = [[agent, node] for agent, node in pairs.items()]


def _move_edge_attributes(topology: dict[str, Any]) -> None:
    """Move the weights and attributes of the listed edges to ``topology.attributes``."""
    edges = topology["edges"]
    if not isinstance(edges, list) or not any(map(_has_attributes, edges)):
        return
    topology["edges"] = [edge[:2] if _has_attributes(edge) else edge for edge in edges]
    edges = [edge for edge in edges if isinstance(edge, list) and len(edge) > 1]  # validation reports others
    attributes = topology.get("attributes", {})
    if not isinstance(attributes, dict) or attributes.get("edges"):
        raise invalid("topology.attributes", "given for edges that have their own", "only attributes.nodes")
    arcs = [(str(a), str(b), table) for a, b, table in list_arcs(edges)]
    names = {end: end for arc in arcs for end in arc[:2]}
    directed = bool(topology.get("directed"))
    if collected := collect_attributes({}, arcs, names, directed=directed):
        del collected["nodes"]
        topology["attributes"] = attributes | collected


def drop_edge_attributes(topology: dict[str, Any]) -> None:
    """Let edges that an override has given replace the earlier attributes, if they bring their own."""
    match topology:
        case {"edges": list(edges), "attributes": dict(attributes)} if any(map(_has_attributes, edges)):
            attributes.pop("edges", None)
            attributes.pop("unmerged", None)


def _has_attributes(edge: object) -> bool:
    return isinstance(edge, list) and len(edge) == 3 and isinstance(edge[2], dict | int | float)


def replace_nodes_with_ids(data: dict[str, Any], nodes: Mapping[str, Hashable]) -> None:
    """Replace the nodes in ``environment.values`` and ``mechanism.expected_except`` with their ids."""
    ids = {str(node): agent for agent, node in nodes.items()}
    environment = data.get("environment")
    if isinstance(environment, dict) and isinstance(values := environment.get("values"), dict):
        environment["values"] = {ids.get(name, name): value for name, value in values.items()}
    if isinstance(excepted := data["mechanism"].get("expected_except"), list):
        data["mechanism"]["expected_except"] = [ids.get(str(key_from_json(x)), x) for x in excepted]
