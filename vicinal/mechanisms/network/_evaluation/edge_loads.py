"""Add up the rates on the edges of the user's backbone.

This reads only the flows' routes and none of the links, so it also finds an error in deriving those.
"""

import itertools
import math
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from vicinal.mechanisms.network._protocol.schema import name_route_nodes, network_inputs

if TYPE_CHECKING:
    from vicinal.interface.game import Game


def list_overloaded_edges(game: Game, rates: Mapping[str, float]) -> Iterator[tuple[float, str]]:
    """Yield the relative excess and a description for each edge that these agents' rates overload."""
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
        load, capacity = math.fsum(streams.values()), capacities[edge]
        if load > capacity:
            description = f"the edge {list(edge)} carries {load:.6g}, but has the capacity {capacity:.6g}"
            yield load / capacity - 1.0, description
