"""Find what ``vicinal decide`` must rule out: dominated alternatives, and needlessly unplaced agents."""

from collections.abc import Collection, Iterable, Mapping, Sequence

import networkx as nx
import numpy as np


def find_dominated(rows: Iterable[Sequence[float]]) -> list[int]:
    """Return the alternatives for which another one is as good for every voter, and better for some."""
    scores = np.array(list(rows))
    better, worse = np.nonzero(~np.eye(scores.shape[1], dtype=bool))
    strict = np.zeros(len(better), bool)
    for row in scores:  # keep the pairs that no voter so far orders the other way
        kept = row[better] >= row[worse]
        better, worse = better[kept], worse[kept]
        strict = strict[kept] | (row[better] > row[worse])
    return sorted(set(worse[strict].tolist()))


def count_placeable(
    agents: Collection[str], places: Mapping[str, int], forbidden: Mapping[str, Collection[str]]
) -> int:
    """Return the largest number of agents that can have a permitted item at once."""
    if not forbidden:
        return min(len(agents), sum(places.values()))
    flow: nx.DiGraph = nx.DiGraph()
    for item, count in places.items():
        flow.add_edge(("item", item), "sink", capacity=count)
    for agent in agents:
        flow.add_edge("source", ("agent", agent), capacity=1)
        for item in places.keys() - forbidden.get(agent, ()):
            flow.add_edge(("agent", agent), ("item", item), capacity=1)
    return int(nx.maximum_flow_value(flow, "source", "sink"))
