"""Match the network links in the ``capacities`` argument of ``vicinal.run`` with the user's link names and
graph nodes.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from vicinal.interface.errors import listed, shown
from vicinal.topologies.files.naming import agent_ids

if TYPE_CHECKING:
    from collections.abc import Hashable, Iterable


def assign_link_ids(
    names: Iterable[object], nodes: Mapping[str, Hashable], notes: list[str]
) -> dict[str, str]:
    """Map each link's name to a valid id. A link that is a node of the graph gets that node's id."""
    given = [str(name) for name in names]
    of_nodes = {str(node): i for i, node in nodes.items()}
    made = agent_ids([*nodes, *given])
    ids = {name: of_nodes.get(name, made[name]) for name in given}
    if changed := [f"{shown(name)} as {i}" for name, i in ids.items() if i != name and name not in of_nodes]:
        notes.append(f"links appear under their ids: {listed(changed)}")
    return ids


def rename_needs(needs: Any, ids: Mapping[str, str]) -> None:
    """Replace link names by link ids in ``needs``, which gives the links that each agent needs. This
    modifies ``needs`` in place.
    """
    for agent, own in needs.items() if isinstance(needs, dict) else ():
        if isinstance(own, Mapping):
            needs[agent] = {ids.get(str(name), name): amount for name, amount in own.items()}
        elif isinstance(own, list):
            needs[agent] = [ids.get(str(name), name) for name in own]


def restrict_needs(needs: dict[str, list[str]], edges: Iterable[Iterable[str]], notes: list[str]) -> None:
    """Restrict the links that each agent needs to those adjacent to it, in a graph whose nodes are agents
    and links. This modifies ``needs`` in place.
    """
    pairs = set(map(frozenset, edges))
    near = {i: [link for link in links if {i, link} in pairs] for i, links in needs.items()}
    if near != needs:
        needs.update(near)
        notes.append("each agent needs the links that are its neighbours in the graph")
