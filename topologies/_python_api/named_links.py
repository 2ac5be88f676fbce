"""Match the network links in the ``capacities`` argument of ``vicinal.run`` with the user's link names and
graph nodes.
"""

from collections.abc import Hashable, Iterable, Mapping
from typing import Any

from vicinal.topologies._files.naming import assign_agent_ids


def assign_link_ids(names: Iterable[object], nodes: Mapping[str, Hashable]) -> dict[str, str]:
    """Map each link's name to a valid id. A link that is a node of the graph gets that node's id."""
    link_names = [str(name) for name in names]
    node_ids = {str(node): i for i, node in nodes.items()}
    generated_ids = assign_agent_ids([*nodes, *link_names])
    return {name: node_ids.get(name, generated_ids[name]) for name in link_names}


def replace_link_names_with_ids(needs: Any, ids: Mapping[str, str]) -> None:
    """Replace link names by link ids in ``needs``, which gives the links that each agent needs. This
    modifies ``needs`` in place.
    """
    for agent, links in needs.items() if isinstance(needs, dict) else ():
        if isinstance(links, Mapping):
            needs[agent] = {ids.get(str(name), name): amount for name, amount in links.items()}
        elif isinstance(links, list):
            needs[agent] = [ids.get(str(name), name) for name in links]


def keep_adjacent_links(
    needs: dict[str, list[str]], edges: Iterable[Iterable[str]], notes: list[str]
) -> None:
    """Restrict the links that each agent needs to those adjacent to it, in a graph whose nodes are agents
    and links. This modifies ``needs`` in place.
    """
    pairs = set(map(frozenset, edges))
    adjacent = {i: [link for link in links if {i, link} in pairs] for i, links in needs.items()}
    if adjacent != needs:
        needs.update(adjacent)
        notes.append("each agent needs the links that are its neighbours in the graph")
