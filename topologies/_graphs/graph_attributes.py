"""Turn the attributes of a graph into ``topology.attributes``, of which each agent gets its own part.

There, ``nodes`` maps an agent to its attributes, and ``edges`` a sender to a receiver to those of their edge.
``unmerged`` keeps those of parallel edges apart, so that overrides and sweeps can set ``topology.parallel``.
``graph`` has those of the graph as a whole, which no agent gets.
"""

import math
from collections import Counter
from collections.abc import Collection, Hashable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.node._values.attribute_values import ADVICE, TAG, leave_out, pack_attribute
from vicinal.topologies._graphs.parallel_edges import (
    MergeRules,
    ParallelEdges,
    advise_on_merging,
    expand_rules,
    merge_attributes,
)

if TYPE_CHECKING:
    import networkx as nx

    from vicinal.interface._built_graph import BuiltGraph

Table = Mapping[Any, Any]
type Arc = tuple[Any, Any, Table]  # a sender, a receiver and the attributes of their edge
# An attribute may have this many entries at every node or edge, which suits a position or a name, and the
# second number more in the whole graph. Runs that never read it pay for it too, so the limit is low.
_FREE_ENTRIES = 8
MAX_FURTHER_ENTRIES = 200_000
_MAX_DEPTH = 8  # arbitrary; an attribute may contain itself
_CHARACTERS_PER_ENTRY = 16  # about the length of a float in JSON


def read_graph_attributes(
    graph: nx.Graph, arcs: Collection[Arc], ids: Mapping[Hashable, str]
) -> dict[str, Any]:
    """Return the attributes of a graph with these arcs, which carry messages."""
    attributes = collect_attributes(graph.nodes, arcs, ids, directed=graph.is_directed())
    if graph.graph:
        return {"nodes": {}, "edges": {}, **attributes, **pack_tables({"graph": graph.graph})}
    return attributes


def read_positions(graph: nx.Graph, ids: Mapping[Hashable, str]) -> dict[str, Any]:
    """Return only the nodes' ``pos``, for the drawings of a mechanism, whose agents read no attributes."""
    tables = {node: {"pos": pos} for node, pos in graph.nodes(data="pos") if pos is not None}
    return collect_attributes(tables, (), ids, directed=False)


def collect_attributes(
    nodes: Mapping[Any, Table], arcs: Collection[Arc], ids: Mapping[Any, str], *, directed: bool
) -> dict[str, Any]:
    """Return attributes as JSON data, by id, or {} if there are none.

    An undirected edge has the same attributes both ways, unless every edge is given in both directions.
    """
    own = pack_tables({ids[node]: table for node, table in nodes.items() if table})
    edges: dict[str, Any] = {}
    unmerged: dict[str, Any] = {}
    if any(table or a == b for a, b, table in arcs):
        for (a, b), group in _group_parallel_arcs([*arcs], directed).items():
            table = group[0][2] if len(group) == 1 else _keep_common_attributes(group)
            if table and len(group) > 1:
                unmerged.setdefault(ids[a], {})[ids[b]] = _split_by_direction(group)
            if table or a == b:
                edges.setdefault(ids[a], {})[ids[b]] = table
    if unmerged:
        return {"nodes": own, "edges": edges, "unmerged": unmerged}
    return {"nodes": own, "edges": edges} if own or edges else {}


def _group_parallel_arcs(arcs: Sequence[Arc], directed: bool) -> dict[tuple[Any, Any], list[Arc]]:
    """Return the arcs that make up each edge, with their attributes as JSON data."""
    pairs = {(a, b) for a, b, _ in arcs}
    keeps_directions = directed or all((b, a) in pairs for a, b in pairs)
    tables = pack_tables({k: table for k, (_, _, table) in enumerate(arcs)})
    groups: dict[tuple[Any, Any], list[Arc]] = {}
    for (a, b, _), table in zip(arcs, tables.values(), strict=True):
        pair = (b, a) if (b, a) in groups and not keeps_directions else (a, b)
        groups.setdefault(pair, []).append((a, b, table))
    return groups


def _split_by_direction(group: Sequence[Arc]) -> ParallelEdges:
    senders = dict.fromkeys(a for a, _, _ in group)
    return [[table for a, _, table in group if a == sender] for sender in senders]


def _keep_common_attributes(group: Sequence[Arc]) -> Table:
    """Return the attributes of parallel arcs, and leave out those in which they differ."""
    has_opposite = len({a for a, _, _ in group}) > 1
    common = group[0][2]
    for a, b, table in group[1:]:
        if table != common:
            reason = f"differs between the parallel edges of {a!r} and {b!r}; merge them first"
            differing = [name for name in {**common, **table} if common.get(name) != table.get(name)]
            common = {**common, **table} | {
                name: leave_out(name, reason, advise_on_merging(name, has_opposite=has_opposite))
                for name in differing
            }
    return common


def drop_advice_on_merging(attributes: Table) -> None:
    """Keep ``topology.parallel`` out of the errors of attributes, for a caller who has no scenario."""
    for sender, receivers in attributes.get("unmerged", {}).items():
        for receiver in receivers:
            for value in attributes["edges"][sender][receiver].values():
                if isinstance(value, dict):
                    value.pop(ADVICE, None)


def merge_parallel_edges(edges: Table, unmerged: Table | None, rules: MergeRules | None) -> Table:
    """Return the attributes of the edges, with those that have a rule computed from the ``unmerged`` ones."""
    if not (rules and unmerged):
        return edges
    merged = {a: dict(row) for a, row in edges.items()}
    for a, row in merged.items():
        for b in row.keys() & unmerged.get(a, {}).keys():
            row[b] = row[b] | merge_attributes(unmerged[a][b], expand_rules(rules), f"{a} and {b}")
    return merged


def pack_tables(tables: Mapping[Any, Table]) -> dict[Any, Table]:
    """Return the attributes of some nodes or edges as JSON data, with text for their names."""
    further = Counter[Any]()
    packed: dict[Any, Any] = {}
    for owner, table in tables.items():
        values = packed[owner] = {}
        for name, value in table.items():
            if type(value) in (float, int):  # the usual case, decided quickly
                values[str(name)] = pack_attribute(value)
            elif further[name] > MAX_FURTHER_ENTRIES:
                values[str(name)] = None  # replaced below
            elif (size := _count_entries(value)) == math.inf:
                reason = f"is no plain data ({type(value).__name__}); use numbers, text, lists or dicts"
                values[str(name)] = leave_out(name, reason)
            else:
                further[name] += max(0, int(size) - _FREE_ENTRIES)
                values[str(name)] = None if further[name] > MAX_FURTHER_ENTRIES else pack_attribute(value)
    for name in (str(name) for name, size in further.items() if size > MAX_FURTHER_ENTRIES):
        for values in packed.values():
            if name in values:
                values[name] = leave_out(name, "is too large; pass it in private=")
    return packed


def _count_entries(value: Any, depth: int = _MAX_DEPTH) -> float:
    """Return the size of plain data, or infinity for anything else. Stop counting beyond the limit."""
    kind = type(value)
    if kind in (float, int, bool, complex, type(None)) or (kind is dict and TAG in value):
        return 1
    if kind in (str, bytes):
        return 1 + len(value) // _CHARACTERS_PER_ENTRY
    if kind is np.ndarray or isinstance(value, np.generic):
        return value.size if value.dtype.kind in "biuU" or value.dtype.char in "efdFD" else math.inf
    if not depth or not (kind in (set, frozenset) or isinstance(value, dict | list | tuple)):
        return math.inf
    size = 1.0
    for item in (*value, *value.values()) if isinstance(value, dict) else value:
        size += _count_entries(item, depth - 1)
        if size > MAX_FURTHER_ENTRIES + _FREE_ENTRIES:
            break
    return size


def attach_attributes(built: BuiltGraph, nodes: Table, edges: Table) -> list[str]:
    """Keep attributes with a scenario's graph, from which ``Game.parts`` hands them to the agents.

    They may call an agent by its id or its node. Return the keys of those for which the graph has no place.
    """
    if not (nodes or edges):
        return []
    ids = {str(node): agent for agent, node in built.nodes.items()} | {i: i for i in built.graph}
    unused = [f"nodes.{name}" for name in nodes if name not in ids]
    by_sender: dict[str, Any] = {}
    for a, row in edges.items():
        for b, table in row.items():
            if built.graph.has_edge(ids.get(b), ids.get(a)) or (a == b and a in ids):
                by_sender.setdefault(ids[a], {})[ids[b]] = table
            else:
                unused.append(f"edges.{a}.{b}")
    own = {ids[name]: table for name, table in nodes.items() if name in ids}
    built.attributes = {"nodes": own, "edges": by_sender if built.directed else add_reverse_edges(by_sender)}
    return unused


def add_reverse_edges(edges: Table) -> Table:
    """Return the attributes of undirected edges for both of their directions."""
    both_ways = {a: dict(row) for a, row in edges.items()}
    for a, row in edges.items():
        for b, table in row.items():
            both_ways.setdefault(b, {}).setdefault(a, table)
    return both_ways


def list_arcs(edges: Any) -> list[Arc]:
    """Return the arcs of ``[(a, b), (a, b, data), ...]`` or ``{a: [b], b: {c: data}}``, where ``data`` is a
    table of attributes or a weight.
    """
    if isinstance(edges, dict):
        edges = [(a, b, row[b] if isinstance(row, Mapping) else {}) for a, row in edges.items() for b in row]
    arcs = [(a, b, rest[0] if rest else {}) for a, b, *rest in edges]
    return [(a, b, data if isinstance(data, Mapping) else {"weight": data}) for a, b, data in arcs]
