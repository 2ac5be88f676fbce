"""Add up the rates on the edges of the user's backbone.

This reads only the flows' routes and none of the links, so it also finds an error in deriving those.
"""

import itertools
import math
from collections.abc import Mapping
from typing import TYPE_CHECKING

from vicinal.mechanisms.network._protocol.schema import name_route_nodes, network_inputs

if TYPE_CHECKING:
    from vicinal.interface.game import Game


def describe_overloaded_edge(game: Game, rates: Mapping[str, float]) -> str | None:
    """Describe the first edge that these agents' rates overload, or return None."""
    capacities: dict[tuple[str, ...], float] = {}
    # Edge -> stream -> load. A multicast stream loads an edge as its fastest receiver does.
    loads: dict[tuple[str, ...], dict[str, float]] = {}
    private_inputs = network_inputs(game)
    for agent, rate in rates.items():
        if (route := private_inputs[agent].get("route")) is None:
            continue
        stream = route.get("stream", agent)
        edges = itertools.pairwise(name_route_nodes(route))
        for ends, capacity in zip(edges, route["capacities"], strict=True):
            edge = ends if route["directed"] else tuple(sorted(ends))
            capacities[edge] = capacity
            streams = loads.setdefault(edge, {})
            streams[stream] = max(streams.get(stream, 0.0), route["coefficient"] * rate)
    for edge, streams in loads.items():
        if (load := math.fsum(streams.values())) > capacities[edge]:
            return f"the edge {list(edge)} carries {load:.6g}, but has the capacity {capacities[edge]:.6g}"
    return None
