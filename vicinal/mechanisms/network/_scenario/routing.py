"""Find the shortest routes in a backbone, and break ties by the graph's own order.

Routes of equal length are compared node by node from the source on, by each node's place in the graph. So no
name decides, and the first routes from one source form a tree, as a multicast stream needs. networkx promises
neither.
"""

import heapq
import itertools
import math
from collections.abc import Collection, Iterable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import networkx as nx

# The places of a route's nodes in the graph. Tuples compare as routes of equal length do.
_Route = tuple[int, ...]


class RouteFinder:
    """Searches a graph for routes without loops.

    Args:
        length: the attribute, >= 0 on every edge, whose sum is a route's length. None counts the hops.
    """

    def __init__(self, graph: nx.Graph, length: str | None = None) -> None:
        self._nodes: list[str] = list(graph)
        self._places = {node: place for place, node in enumerate(self._nodes)}
        self._search = self._search_by_hops if length is None else self._search_by_length
        # For each node, its neighbours in the graph's order -> the length of the edge.
        self._neighbours: list[dict[int, float]] = []
        for _, edges in graph.adjacency():
            lengths = ((self._places[b], 1 if length is None else edge[length]) for b, edge in edges.items())
            self._neighbours.append(dict(sorted(lengths)))

    def find_first_routes(self, ends: Iterable[tuple[str, str]]) -> dict[tuple[str, str], list[str]]:
        """Return the first route for each pair of a source and a target that the graph connects."""
        targets_by_source: dict[str, set[int]] = {}
        for source, target in ends:
            targets_by_source.setdefault(source, set()).add(self._places[target])
        return {
            (source, self._nodes[route[-1]]): self._name_nodes(route)
            for source, targets in targets_by_source.items()
            for route in self._search((self._places[source],), targets, ())
        }

    def list_routes(self, source: str, target: str, count: int) -> list[list[str]]:
        """Return the first ``count`` routes, or all if there are fewer. This is Yen's algorithm."""
        targets = {self._places[target]}
        routes = self._search((self._places[source],), targets, ())
        candidates: dict[_Route, float] = {}
        while 0 < len(routes) < count:
            last = routes[-1]
            for fork in range(1, len(last)):
                start = last[:fork]
                taken = {route[fork] for route in routes if route[:fork] == start}
                for detour in self._search(start, targets, taken):
                    candidates[detour] = self._measure(detour)
            if not candidates:
                break
            best = min(candidates, key=lambda route: (candidates[route], route))
            del candidates[best]
            routes.append(best)
        return list(map(self._name_nodes, routes))

    def is_tied(self, source: str, target: str, rank: int) -> bool:
        """Return whether the route of this rank, from 1, is as long as another."""
        routes = self.list_routes(source, target, rank + 1)
        lengths = [self._measure(tuple(map(self._places.__getitem__, route))) for route in routes]
        return lengths.count(lengths[rank - 1]) > 1

    def _search_by_hops(self, start: _Route, targets: set[int], taken: Collection[int]) -> list[_Route]:
        """Return the first route to each target that begins with ``start``, and then avoids the next nodes
        ``taken``. A breadth-first search meets the routes in their order.
        """
        queue = self._list_next_nodes(start, taken)
        parents = dict.fromkeys((*start, *queue), start[-1])
        routes: list[_Route] = []
        for node in queue:
            if node in targets:
                rest = [node]
                while (parent := parents[rest[-1]]) != start[-1]:
                    rest.append(parent)
                routes.append((*start, *reversed(rest)))
                if len(routes) == len(targets):
                    break
            for neighbour in self._neighbours[node]:
                if neighbour not in parents:
                    parents[neighbour] = node
                    queue.append(neighbour)
        return routes

    def _search_by_length(self, start: _Route, targets: set[int], taken: Collection[int]) -> list[_Route]:
        """Do as ``_search_by_hops`` with Dijkstra's algorithm."""
        beginnings = ((*start, node) for node in self._list_next_nodes(start, taken))
        heap = sorted((self._measure(route), route) for route in beginnings)
        settled = set(start)
        least = [math.inf] * len(self._nodes)
        routes: list[_Route] = []
        while heap and len(routes) < len(targets):
            length, route = heapq.heappop(heap)
            node = route[-1]
            if node in settled:
                continue
            settled.add(node)
            if node in targets:
                routes.append(route)
            for neighbour, step in self._neighbours[node].items():
                if neighbour not in settled and (total := length + step) <= least[neighbour]:
                    least[neighbour] = total
                    heapq.heappush(heap, (total, (*route, neighbour)))
        return routes

    def _list_next_nodes(self, start: _Route, taken: Collection[int]) -> list[int]:
        return [node for node in self._neighbours[start[-1]] if node not in start and node not in taken]

    def _measure(self, route: _Route) -> float:
        """Return a route's length, rounded as in the search. ``sum`` would compensate the rounding."""
        length = 0.0
        for a, b in itertools.pairwise(route):
            length += self._neighbours[a][b]
        return length

    def _name_nodes(self, route: _Route) -> list[str]:
        return [self._nodes[place] for place in route]
