"""Plan the tree along which async agents without a runner agree on the start.

``vicinal.node._process.async_agents.start_wave`` describes how they use it.
"""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

import networkx as nx

from vicinal.topologies._loading.membership_checks import late_join_times
from vicinal.topologies.faults import CrashEvent, PauseEvent, StateLossEvent, event_end_time

if TYPE_CHECKING:
    from vicinal.node._process.start_message import TreePlace
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId
    from vicinal.topologies import LoadedScenario


def list_joining_agents(loaded: LoadedScenario) -> set[AgentId]:
    """Return the agents that the scenario starts during the run. Nobody waits for them."""
    faults = loaded.spec.faults
    return set() if faults is None else set(late_join_times(faults.event))


def find_initial_downtime(loaded: LoadedScenario, share: Sequence[AgentId]) -> float:
    """Return how long a fault at second 0 stops a process. Its first step would overtake that fault."""
    events = loaded.spec.faults.event if loaded.spec.faults else ()
    stops = (event for event in events if isinstance(event, CrashEvent | PauseEvent | StateLossEvent))
    ends = (event_end_time(stop) for stop in stops if stop.at == 0 and set(stop.agents) & set(share))
    return max(ends, default=0.0)


def plan_start_tree(
    loaded: LoadedScenario, configs: Mapping[AgentId, AgentConfig], shares: Sequence[Sequence[AgentId]]
) -> dict[int, TreePlace]:
    """Return each process's place in the tree, by its index in ``shares``. Only async agents have a tree.

    Statuses also travel against one-way edges. Processes that no edge joins get separate trees.
    """
    if not loaded._has_async_agents:
        return {}
    joining = list_joining_agents(loaded)
    host_of = {agent: host for host, share in enumerate(shares) for agent in share if agent not in joining}
    links = nx.Graph()
    links.add_nodes_from(host_of.values())
    for agent, host in host_of.items():
        for neighbour in configs[agent].in_neighbours:
            if (other := host_of.get(neighbour, host)) != host:
                links.add_edge(host, other, ends={host: agent, other: neighbour})
    places: dict[int, TreePlace] = {host: {"parent": None, "children": []} for host in links}
    for component in nx.connected_components(links):
        for parent, child in nx.bfs_edges(links, min(component)):
            ends = links.edges[parent, child]["ends"]
            places[parent]["children"].append(ends[child])
            places[child]["parent"] = ends[parent]
    return places
