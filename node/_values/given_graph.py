"""The user's graph, as conditions get it in ``net.graph``."""

from collections.abc import Hashable, Iterable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NoReturn

from vicinal.node._values.attribute_values import unpack_attribute
from vicinal.node._values.own_graph import READS

if TYPE_CHECKING:
    import networkx as nx


class _ReadOnlyAttributes(dict[str, Any]):
    """Attributes that refuse changes, which ``nx.freeze`` allows. Their copies are ordinary dicts."""

    def _refuse(self, *arguments: object, **options: object) -> NoReturn:
        raise TypeError("net.graph is read-only; change a copy, from net.graph.copy()")

    __setitem__ = __delitem__ = __ior__ = clear = pop = popitem = setdefault = update = _refuse

    def __reduce__(self) -> tuple[Any, ...]:
        return dict, (dict(self),)


@dataclass(frozen=True)
class GivenGraph:
    """The parts of a run's graph. Nothing is copied until a condition reads it.

    Attributes:
        nodes: id -> node, in the graph's order.
        senders: id -> the ids of its in-neighbours.
        attributes: those of the ``graph``, and of its ``nodes`` and ``edges`` by id, as JSON data. Each may
            be absent.
    """

    nodes: Mapping[str, Hashable]
    senders: Mapping[str, Iterable[str]]
    attributes: Mapping[str, Any]
    directed: bool

    def build(self) -> nx.Graph:
        """Return a new, read-only graph with an edge from each sender to its receiver."""
        import networkx as nx  # agents start without it

        READS["net.graph"] += 1
        nodes = self.nodes
        of_nodes = self.attributes.get("nodes", {})
        of_edges = self.attributes.get("edges", {})
        graph: Any = nx.DiGraph() if self.directed or _differ_by_direction(of_edges) else nx.Graph()
        graph.graph = _ReadOnlyAttributes(unpack_attribute(self.attributes.get("graph", {})))
        for agent, node in nodes.items():
            graph.add_node(node)
            graph._node[node] = _ReadOnlyAttributes(unpack_attribute(of_nodes.get(agent, {})))
        # The order of these entries is that of each node's neighbours, and agrees with an agent's own.
        reverse = graph._pred if graph.is_directed() else graph._adj
        for sender, receiver in self._list_edges():
            table = _ReadOnlyAttributes(unpack_attribute(of_edges.get(sender, {}).get(receiver, {})))
            graph._adj[nodes[sender]][nodes[receiver]] = reverse[nodes[receiver]][nodes[sender]] = table
        frozen: nx.Graph = nx.freeze(graph)
        return frozen

    def _list_edges(self) -> list[tuple[str, str]]:
        """Return the (sender, receiver) pairs in the graph's order. Only the attributes have self-loops."""
        edges = [(sender, receiver) for receiver, senders in self.senders.items() for sender in senders]
        edges += [(agent, agent) for agent, row in self.attributes.get("edges", {}).items() if agent in row]
        positions = {agent: position for position, agent in enumerate(self.nodes)}
        return sorted(edges, key=lambda edge: (positions[edge[0]], positions[edge[1]]))


def _differ_by_direction(of_edges: Mapping[str, Any]) -> bool:
    """Return whether an undirected edge has two sets of attributes, as a matrix of weights may give it."""
    return any(table != of_edges.get(b, {}).get(a) for a, row in of_edges.items() for b, table in row.items())
