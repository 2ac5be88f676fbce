"""Choose the algorithm of an average whose scenario names none."""

from typing import TYPE_CHECKING

import networkx as nx

from vicinal.node.consensus._gossip.edge_schedule import SCHEDULE_KEYS

if TYPE_CHECKING:
    from vicinal.interface._built_graph import BuiltGraph
    from vicinal.topologies.model import Scenario


def choose_average(spec: Scenario, built: BuiltGraph) -> dict[str, object]:
    """Return the keys of accelerated gossip, or none where "ratio" is needed or quicker."""
    mechanism = spec.mechanism
    if "primitive" in mechanism.model_fields_set or mechanism.accelerate is False:
        return {}
    if (
        built.directed
        or spec.synchrony.mode == "free"
        or any(getattr(mechanism, key) for key in SCHEDULE_KEYS)
    ):
        return {}
    return {} if _is_like_a_star(built.graph) else {"primitive": "metropolis", "accelerate": True}


def _is_like_a_star(graph: nx.DiGraph) -> bool:
    """Return whether one agent has far more neighbours than usual, and is near to all others.

    Metropolis weights give each edge of such a hub a tiny weight, so their rounds grow with its degree. Those
    of "ratio" grow only with the square of the distances.
    """
    hub = max(sorted(graph), key=graph.out_degree)
    radius = max(nx.single_source_shortest_path_length(graph, hub).values())
    mean_degree = graph.number_of_edges() / len(graph)
    return bool(graph.out_degree(hub) >= max(4 * radius**2, 2 * mean_degree))
