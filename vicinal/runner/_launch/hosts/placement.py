"""Decide which agents share a process (a host), so that few edges join different hosts."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from vicinal.errors import UserError

if TYPE_CHECKING:
    import networkx as nx

    from vicinal.topologies import LoadedScenario


def require_host_count(hosts: int | None, agents: int) -> None:
    """Raise ``UserError`` unless so many agents can be placed on the stated number of hosts."""
    if hosts is not None and not 1 <= hosts <= agents:
        raise UserError(f"hosts = {hosts}: expected 1 to {agents}, the number of agents")


def place_agents(loaded: LoadedScenario, hosts: int) -> list[list[str]]:
    """Return the agents of each of this many hosts.

    Placement decides which agents die together, so only ``broker.connections = "group"`` tries a third order.
    """
    breadth_first = loaded.spec.broker.connections == "group"
    shares = assign_agents_to_hosts(loaded.agents, hosts, loaded.graph, breadth_first=breadth_first)
    return shares + [[world] for world in loaded._worlds]  # the world has a process of its own


def assign_agents_to_hosts(
    agents: Sequence[str], count: int, graph: nx.DiGraph | None = None, *, breadth_first: bool = False
) -> list[list[str]]:
    """Split the agents as evenly as possible among ``count`` host processes, and return the agent ids of each
    process.

    Args:
        agents: the agent ids, ascending.
        count: number of hosts.
        graph: the communication graph. If given, agents are split in id order or in depth-first order,
            whichever leaves fewer edges between hosts and so reduces the broker's load.
        breadth_first: whether breadth-first order competes too. It cuts meshes into slices.
    """
    if graph is None or not 1 < count < len(agents):
        return _split_evenly(agents, count)
    edges = list(graph.edges())
    adjacent: dict[str, set[str]] = {agent: set() for agent in graph}
    for i, j in edges:
        adjacent[i].add(j)
        adjacent[j].add(i)
    neighbours = {agent: sorted(others) for agent, others in adjacent.items()}
    orders = [agents, _list_depth_first(neighbours)]
    if breadth_first:
        orders.append(_list_breadth_first(neighbours))

    def count_crossing_edges(shares: list[list[str]]) -> int:
        host = {agent: k for k, share in enumerate(shares) for agent in share}
        return sum([host[i] != host[j] for i, j in edges])

    return min((_split_evenly(order, count) for order in orders), key=count_crossing_edges)


def _list_depth_first(neighbours: Mapping[str, Sequence[str]]) -> list[str]:
    """Return the agents in the order in which a depth-first search reaches them."""
    reached: dict[str, None] = {}
    pending = list(reversed(list(neighbours)))
    while pending:
        agent = pending.pop()
        if agent not in reached:
            reached[agent] = None
            pending.extend(reversed(neighbours[agent]))
    return list(reached)


def _list_breadth_first(neighbours: Mapping[str, Sequence[str]]) -> list[str]:
    """Order each component's agents by their distance from one at its rim."""
    order: dict[str, None] = {}
    for agent in sorted(neighbours):
        if agent not in order:
            rim = _list_layers(neighbours, agent)[-1][0]
            order.update((member, None) for layer in _list_layers(neighbours, rim) for member in layer)
    return list(order)


def _list_layers(neighbours: Mapping[str, Sequence[str]], start: str) -> list[list[str]]:
    """Return the agents at each distance from ``start``, ascending."""
    layers = []
    reached = layer = {start}
    while layer:
        layers.append(sorted(layer))
        layer = {j for i in layer for j in neighbours[i] if j not in reached}
        reached.update(layer)
    return layers


def _split_evenly(agents: Sequence[str], count: int) -> list[list[str]]:
    size, extra = divmod(len(agents), count)
    shares, start = [], 0
    for host in range(count):
        stop = start + size + (host < extra)
        shares.append(list(agents[start:stop]))
        start = stop
    return shares
