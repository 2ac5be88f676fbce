"""Measure how long it takes to route flows over a grid, beside networkx's shortest paths.

Usage: ``python -m benchmarks.routes``. The ends of the flows and the latencies are seeded draws. vicinal also
validates the flows and breaks ties by the graph's order, which networkx does not. Times are the least CPU
seconds of three turns, and memory is the peak that ``tracemalloc`` sees in one more.
"""

import random
import time
import tracemalloc

import networkx as nx

from vicinal.mechanisms.network._scenario.flows import route_flows
from vicinal.mechanisms.network._scenario.sections import FlowSection

SIZES = ((30, 1000), (30, 10_000))  # the side of the grid, and the number of flows
TURNS = 3


def measure(side, count, weight):
    """Return the seconds of vicinal and of networkx, and vicinal's megabytes."""
    rng = random.Random(0)
    graph = nx.relabel_nodes(nx.grid_2d_graph(side, side), str)
    nx.set_edge_attributes(graph, {edge: float(rng.randint(1, 9)) for edge in graph.edges}, "length")
    nodes = list(graph)
    ends = [rng.sample(nodes, 2) for _ in range(count)]
    flows = {str(k): FlowSection.model_validate({"from": a, "to": b}) for k, (a, b) in enumerate(ends)}

    def route_with_vicinal():
        return list(route_flows(graph, flows, by_length=weight is not None).values())

    def route_with_networkx():
        return [nx.shortest_path(graph, a, b, weight) for a, b in ends]

    seconds = {route_with_vicinal: [], route_with_networkx: []}
    lengths = []
    for _ in range(TURNS):
        for route, times in seconds.items():
            start = time.process_time()
            paths = route()
            times.append(time.process_time() - start)
            lengths.append([nx.path_weight(graph, x, weight) if weight else len(x) for x in paths])
    if any(other != lengths[0] for other in lengths):
        raise AssertionError("the routes differ in length")
    tracemalloc.start()
    route_with_vicinal()
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    return *map(min, seconds.values()), peak / 1e6


def main():
    print("| grid | flows | least | vicinal, s | networkx, s | ratio | vicinal, MB |")
    for side, count in SIZES:
        for weight in (None, "length"):
            own, peer, megabytes = measure(side, count, weight)
            least = "latency" if weight else "hops"
            times = f"{own:.2f} | {peer:.2f} | {own / peer:.2f}"
            print(f"| {side} by {side} | {count:,} | {least} | {times} | {megabytes:.1f} |", flush=True)


if __name__ == "__main__":
    main()
