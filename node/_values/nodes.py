"""Translate between agents' ids and the nodes of the user's graph.

Inside vicinal, an agent's id is always a string. The user's graph may have numbers or tuples as nodes, and
the user's code should see those.
"""

from collections.abc import Hashable, Iterable, Mapping
from typing import TYPE_CHECKING, Any

from vicinal.node._values.config_copies import copy_config

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentConfig

_are_scalars = frozenset({float, int, str, bytes, bool, type(None)}).issuperset


def key_to_json(key: Any) -> Any:
    """Return a node or a key with lists for its tuples, and Python's numbers for those of NumPy."""
    if isinstance(key, tuple):
        return [key_to_json(part) for part in key]
    return key.item() if getattr(key, "shape", None) == () else key


def key_from_json(key: Any) -> Any:
    """Undo ``key_to_json``."""
    return tuple(map(key_from_json, key)) if isinstance(key, (list, tuple)) else key


class Nodes:
    """The nodes of some agents, from pairs of an id and a node in the graph's order.

    Attributes:
        by_id, ids: id -> node, and node -> id.
    """

    def __init__(self, pairs: Iterable[Any]) -> None:
        self.by_id: dict[str, Any] = dict(pairs)
        if not _are_scalars(map(type, self.by_id.values())):
            self.by_id = {agent: key_from_json(stored) for agent, stored in self.by_id.items()}
        self.ids: dict[Hashable, str] = dict(zip(self.by_id.values(), self.by_id, strict=True))

    def select(self, ids: Iterable[str]) -> tuple[Any, ...]:
        """Return the nodes of these agents, in the graph's order."""
        chosen = set(ids)
        return tuple([node for agent, node in self.by_id.items() if agent in chosen])

    def index(self, by_id: Mapping[str, Any]) -> dict[Any, Any]:
        """Return the same values by node, in the graph's order."""
        return {node: by_id[agent] for agent, node in self.by_id.items() if agent in by_id}

    def show_config(self, config: AgentConfig, **changes: Any) -> AgentConfig:
        """Return a configuration with nodes in place of ids. A world has no node, and keeps its id."""
        senders = self.select(config.in_neighbours)
        is_undirected = config.out_neighbours == config.in_neighbours
        return copy_config(
            config,
            agent=self.by_id.get(config.agent, config.agent),
            in_neighbours=senders,
            out_neighbours=senders if is_undirected else self.select(config.out_neighbours),
            absent=self.select(config.absent),
            _used={},
            **changes,
        )


def tell_nodes(
    configs: Mapping[str, AgentConfig], nodes: Mapping[str, Hashable], attributes: Any
) -> dict[str, AgentConfig]:
    """Return the configurations, each with the nodes of its agent and its neighbours, and no others.

    Each also gets its own part of the graph's ``attributes``, which must list both directions of an edge.
    """
    positions = {agent: position for position, agent in enumerate(nodes)}
    pairs = [[agent, key_to_json(node)] for agent, node in nodes.items()]
    told = {}
    for agent, config in configs.items():
        receivers = () if config.out_neighbours == config.in_neighbours else config.out_neighbours
        known = {positions[j] for j in (agent, *config.in_neighbours, *receivers) if j in positions}
        own = _select_attributes(config, attributes["nodes"], attributes["edges"]) if attributes else None
        told[agent] = copy_config(
            config,
            _nodes=[pairs[k] for k in sorted(known)],
            _own_graph=own,
            _is_linked_to_all=len(known) == len(nodes)
            and set(config.in_neighbours) == set(config.out_neighbours),
        )
    return told


def _select_attributes(
    config: AgentConfig, nodes: Mapping[str, Any], edges: Mapping[str, Any]
) -> dict[str, Any]:
    i = config.agent
    return {
        "node": nodes.get(i, {}),
        "in": {j: edges[j][i] for j in (i, *config.in_neighbours) if i in edges.get(j, ())},
        "out": edges.get(i, {}),
    }
