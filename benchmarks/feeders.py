"""Average the loads of feeders in lockstep, beside a loop in SciPy: ``python -m benchmarks.feeders``.

The feeders are generated trees with the size and the diameter of real ones. The loop multiplies by a sparse
matrix, for as many averaging rounds as vicinal takes. It does not discover the graph, decide when to stop or
record anything, and it is given the eigenvalue that accelerated agents must estimate.
"""

import argparse
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import networkx as nx
import numpy as np
from numpy.typing import NDArray
from scipy import sparse

import vicinal

Vector = NDArray[np.float64]

DIAMETERS = {110: 65, 900: 165}  # by the number of buses
MAX_ROUNDS = 20_000  # `ratio` would run for many minutes on the larger feeder
MECHANISMS = {
    "`ratio`": {"primitive": "ratio"},
    "`metropolis`, accelerated (default)": {},
    "`tree`": {"primitive": "tree"},
}


def draw_feeder(buses: int, diameter: int) -> tuple[nx.Graph, Vector]:
    """Return a trunk with laterals of about six buses, and loads in MW. Four in ten buses have no load."""
    rng = np.random.default_rng(buses)
    graph = nx.path_graph(diameter + 1)
    room = [min(k, diameter - k) for k in graph]  # how long a lateral may be without adding to the diameter
    while len(graph) < buses:
        bus = int(rng.integers(len(graph)))
        for _ in range(min(rng.geometric(1 / 6), room[bus], buses - len(graph))):
            graph.add_edge(bus, len(room))
            room.append(room[bus] - 1)
            bus = len(room) - 1
    return graph, rng.lognormal(-4, 0.7, buses) * (rng.random(buses) < 0.6)


def run_vicinal(graph: nx.Graph, loads: Vector, mechanism: dict[str, Any], *, records: bool) -> Any:
    """Return the result of a run that has passed, or has reached the limit."""
    with tempfile.TemporaryDirectory() as folder:
        result = vicinal.run(
            graph,
            {"name": "consensus", **mechanism},
            private=dict(zip(graph, loads.tolist(), strict=True)),
            overrides={"stopping.max_rounds": MAX_ROUNDS} | ({} if records else {"record.every": 0}),
            lockstep=True,
            out=Path(folder) / "run",
            plot=False,
            progress=False,
            warn=lambda notice: None,
        )
    if not result.passed and result.play_rounds != MAX_ROUNDS:
        raise SystemExit(repr(result))
    return result


def run_push_sum(adjacency: sparse.csr_array, loads: Vector, rounds: int) -> Vector:
    """Return each bus's estimate of the mean load."""
    shares = sparse.diags(1 / (1 + adjacency.sum(axis=1)))
    matrix = sparse.csr_array((adjacency + sparse.identity(len(loads))) @ shares)
    mass = np.column_stack([loads, np.ones(len(loads))])
    for _ in range(rounds):
        mass = matrix @ mass
    return mass[:, 0] / mass[:, 1]


def build_metropolis_matrix(adjacency: sparse.csr_array) -> sparse.csr_array:
    """Return the matrix of one round of Metropolis averaging."""
    degrees = adjacency.sum(axis=1)
    i, j = adjacency.nonzero()
    matrix = sparse.csr_array((1 / (1 + np.maximum(degrees[i], degrees[j])), (i, j)))
    return sparse.csr_array(matrix + sparse.diags(1 - matrix.sum(axis=1)))


def run_chebyshev(adjacency: sparse.csr_array, eigenvalue: float, loads: Vector, rounds: int) -> Vector:
    """Return each bus's estimate of the mean load, given the second largest absolute eigenvalue."""
    matrix = build_metropolis_matrix(adjacency)
    before = estimates = loads
    omega = 1.0
    for round_ in range(rounds):
        before, estimates = estimates, omega * (matrix @ estimates - before) + before
        omega = 1 / (1 - eigenvalue**2 * (0.25 * omega if round_ else 0.5))
    return estimates


def time_call(call: Callable[[], Any], turns: int) -> tuple[float, Any]:
    """Return the least CPU seconds of a call, and its value."""
    seconds = []
    for _ in range(turns):
        began = time.process_time()
        value = call()
        seconds.append(time.process_time() - began)
    return min(seconds), value


def print_rows(buses: int, turns: int) -> None:
    """Print one row for each primitive on the feeder of this size."""
    graph, loads = draw_feeder(buses, DIAMETERS[buses])
    adjacency = nx.to_scipy_sparse_array(graph, dtype=float)
    eigenvalue = np.sort(np.abs(np.linalg.eigvalsh(build_metropolis_matrix(adjacency).toarray())))[-2]
    loops = {
        "ratio": partial(run_push_sum, adjacency),
        "metropolis": partial(run_chebyshev, adjacency, eigenvalue),
    }
    for label, mechanism in MECHANISMS.items():
        recorded, _ = time_call(partial(run_vicinal, graph, loads, mechanism, records=True), turns)
        unrecorded, result = time_call(partial(run_vicinal, graph, loads, mechanism, records=False), turns)
        rounds = f"{result.rounds:,}" if result.passed else f"stopped at {result.rounds:,}"
        beside = "- | -"
        if loop := loops.get(result.primitive):
            seconds, estimates = time_call(partial(loop, loads, result.play_rounds), turns)
            values = [result.values[bus] for bus in graph]
            np.testing.assert_allclose(values, estimates, rtol=0, atol=2e-6 * np.ptp(loads))
            beside = f"{seconds:.2g} | {unrecorded / seconds:.0f}"
        print(
            f"| {buses} | {label} | {rounds} | {recorded:.2g} | {unrecorded:.2g} | {beside} |",
            flush=True,
        )


def main() -> None:
    """Print a Markdown table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turns", type=int, default=1, help="repeat each run, and take the least time")
    turns = parser.parse_args().turns
    run_vicinal(*draw_feeder(8, 5), {}, records=True)  # does the imports
    print("| buses | primitive | rounds | recorded, s | unrecorded, s | SciPy loop, s | unrecorded, loops |")
    print("|---|---|---|---|---|---|---|")
    for buses in DIAMETERS:
        print_rows(buses, turns)


if __name__ == "__main__":
    main()
