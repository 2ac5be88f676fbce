"""Show a result by the nodes of the user's graph. It is stored and judged by id."""

from collections.abc import Collection, Hashable, Iterable, Mapping
from functools import cached_property
from typing import Any

from vicinal.topologies._graphs.agent_names import name_agent


class KeyingNodes(dict[str, Hashable]):
    """The nodes of a result whose attributes are keyed by them. Only users get such a result.

    It also holds a cache, which as a field of ``Result`` would be copied, pickled and encoded.
    """

    @cached_property
    def shown(self) -> dict[str, tuple[Any, Any]]:
        """The name of each number that was read -> its value by id and by node. Loops read them often."""
        return {}

    def __reduce__(self) -> tuple[Any, ...]:
        return KeyingNodes, (dict(self),)


def has_same_keys_as_any(value: object, others: Iterable[object]) -> bool:
    """Return whether a value is a dict with exactly the keys of one of the other dicts."""
    return isinstance(value, dict) and any(isinstance(x, dict) and value.keys() == x.keys() for x in others)


def key_by_node(by_id: Mapping[str, Any], nodes: Mapping[str, Hashable]) -> dict[Hashable, Any]:
    """Return a dict with nodes for ids, in the graph's order. Keys that are no ids follow."""
    by_node = {node: by_id[agent] for agent, node in nodes.items() if agent in by_id}
    return by_node | {key: value for key, value in by_id.items() if key not in nodes}


def list_nodes(agents: Collection[str], nodes: Mapping[str, Hashable]) -> list[Hashable]:
    """Return the nodes of these agents, in the graph's order."""
    return list(key_by_node(dict.fromkeys(agents), nodes))


def list_agent_names(agents: Collection[str], nodes: Mapping[str, Hashable]) -> list[str]:
    """Return the nodes of these agents as printable text, in the graph's order."""
    return list(key_by_node({agent: name_agent(agent, nodes) for agent in agents}, nodes).values())


def replace_ids(value: Any, nodes: Mapping[str, Hashable]) -> Any:
    """Return an id, or nested lists of ids, with nodes in their place."""
    if isinstance(value, list | tuple):
        return [replace_ids(item, nodes) for item in value]
    return nodes.get(value, value)
