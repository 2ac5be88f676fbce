"""The rounds that each consensus algorithm is expected to need, and functions that count them for the tests.

Ticks are synchronous, and losses are independent per directed link and tick. An average has converged once
all estimates are within 1e-9 of the mean, and a minimum once all agents hold it. For flow updating, the
estimate is the agent's input minus its flows. The neighbourhood average that it sends is more accurate, and
converges 10 % sooner on dense graphs.

The reference values are medians over the inputs ``numpy.random.default_rng(seed).uniform(0, 1, N)`` for the
first ``SEEDS`` seeds, so lossless runs match exactly. The reference's loss patterns are unknown. With loss,
``interval`` gives the 95 % interval of the median over new patterns, from ``benchmarks.vectorised``.
"""

import math
from typing import TYPE_CHECKING

import networkx as nx
import numpy as np

from benchmarks import vectorised
from benchmarks.lossy import Lossy
from vicinal.node.consensus.extremes import minimum
from vicinal.node.consensus.flow import flow_updating
from vicinal.node.consensus.metropolis import metropolis
from vicinal.node.consensus.ratio import ratio
from vicinal.topologies._graphs.generators import numbered_agent_ids

if TYPE_CHECKING:
    from vicinal.node.protocol import Protocol, Say

TOLERANCE = 1e-9
LIMIT = 60_000
Hears = dict[str, list[str]]

# The expected median rounds to convergence, as algorithm -> graph -> message loss in percent -> rounds.
SPEC: dict[str, dict[str, dict[int, int]]] = {
    "minimum": {
        "tree": {0: 7, 30: 12, 70: 32},
        "er": {0: 3, 30: 3, 70: 6},
        "path": {0: 22, 30: 30, 70: 69},
        "ring": {0: 50, 30: 75, 70: 163},
        "grid": {0: 49, 30: 49, 70: 73},
    },
    "ratio": {
        "tree": {0: 1239, 10: 1331, 30: 1584, 50: 2054},
        "er": {0: 32, 10: 36, 30: 46, 50: 69},
        "path": {0: 4909, 10: 5264, 30: 6278, 50: 8108},
        "ring": {0: 13679, 10: 14654, 30: 17537, 50: 22729},
        "grid": {0: 8467, 10: 9207, 30: 11335, 50: 15164},
    },
    "metropolis": {
        "tree": {0: 1761},
        "er": {0: 74},
        "path": {0: 5121},
        "ring": {0: 13639},
        "grid": {0: 8648},
    },
    "chebyshev": {"tree": {0: 144}, "er": {0: 29}, "path": {0: 248}, "ring": {0: 404}, "grid": {0: 338}},
    "chebyshev gap/2": {"tree": {0: 204}},
    "chebyshev gap/10": {"tree": {0: 457}},
    "chebyshev gap*2": {"tree": {0: 302}},
    "flow": {
        "tree": {0: 427, 30: 611},
        "er": {0: 183, 30: 124},
        "path": {0: 1695, 30: 2421},
    },
}


# The number of random inputs for each graph. The expected round counts in SPEC are medians over that many
# inputs.
SEEDS = {"tree": 10, "er": 10, "path": 10, "ring": 5, "grid": 3}


def network(name: str) -> Hears:
    """Return each agent's neighbours in the named graph."""
    match name:
        case "tree":
            graph = nx.full_rary_tree(2, 31)
        case "er":
            graph = nx.gnp_random_graph(31, 0.3, seed=0)
        case "path":
            graph = nx.path_graph(31)
        case "ring":
            graph = nx.cycle_graph(100)
        case "grid":
            graph = nx.convert_node_labels_to_integers(nx.grid_2d_graph(32, 32), ordering="sorted")
        case _:
            raise ValueError(f"unknown graph {name!r}")
    ids = numbered_agent_ids(len(graph))
    return {ids[i]: [ids[j] for j in sorted(graph[i])] for i in sorted(graph)}


def inputs(in_neighbours: Hears, seed: int) -> dict[str, float]:
    """Sample each agent's input uniformly from [0, 1]."""
    drawn = np.random.default_rng(seed).uniform(0.0, 1.0, len(in_neighbours)).tolist()
    return dict(zip(sorted(in_neighbours), drawn, strict=True))


def second_eigenvalue(in_neighbours: Hears) -> float:
    """Return the second largest absolute eigenvalue of the Metropolis weights."""
    index = {agent: k for k, agent in enumerate(sorted(in_neighbours))}
    weights = np.zeros((len(index), len(index)))
    for i, neighbours in in_neighbours.items():
        for j in neighbours:
            weights[index[i], index[j]] = 1.0 / (1 + max(len(neighbours), len(in_neighbours[j])))
    weights += np.diag(1.0 - weights.sum(axis=1))
    return float(np.sort(np.abs(np.linalg.eigvalsh(weights)))[-2])


def own_estimate(x: float, say: Say) -> float:
    """Return an agent's estimate of the mean in the flow-updating algorithm: its input minus its flows to its
    neighbours.

    This is the value before the agent averages with its neighbours.
    """
    return x - math.fsum(flow for _, flow, _, _ in say.snapshot[3])


def rounds_of(primitive: str, in_neighbours: Hears, x: dict[str, float], loss: float, seed: int) -> int:
    """Run a consensus algorithm, and count the rounds until all agents converge. The initial round in which
    Metropolis agents exchange their degrees is not counted.
    """
    mean, least = math.fsum(x.values()) / len(x), min(x.values())
    name, *guess = primitive.split()
    rho = None
    if name == "chebyshev":
        gap = 1.0 - second_eigenvalue(in_neighbours)
        rho = 1.0 - gap * {"": 1.0, "gap/2": 0.5, "gap/10": 0.1, "gap*2": 2.0}["".join(guess)]

    def make(i: str) -> Protocol:
        match name:
            case "minimum":
                return minimum((x[i],), LIMIT)
            case "ratio":
                return ratio(x[i], in_neighbours[i])
            case "flow":
                return flow_updating(x[i], in_neighbours[i])
            case "metropolis" | "chebyshev":
                return metropolis(x[i], in_neighbours[i], rho)
        raise ValueError(f"unknown primitive {primitive!r}")

    def done(i: str) -> bool:
        say = net.says[i]
        if name == "minimum":
            return bool(say.body == (least,))
        return abs((own_estimate(x[i], say) if name == "flow" else say.report) - mean) <= TOLERANCE

    extra = int(name in ("metropolis", "chebyshev"))
    net = Lossy({i: make(i) for i in in_neighbours}, in_neighbours, loss, seed)
    behind = set(in_neighbours)
    while True:
        net.step()
        # To save time, check only the agents that had not yet converged. When none remain, check all again.
        behind = {i for i in behind if not done(i)} or {i for i in in_neighbours if not done(i)}
        if not behind:
            return net.ticks - extra
        if net.ticks >= LIMIT:
            raise SystemExit(f"{primitive}: not within {TOLERANCE} after {LIMIT} rounds")


def rounds_by_numpy(
    primitive: str, in_neighbours: Hears, x: dict[str, float], loss: float, draws: int, draw: vectorised.Draw
) -> list[int]:
    """Return the rounds to convergence for each of ``draws`` random patterns of message loss. This uses the
    NumPy versions of the algorithms, which exist only for "minimum", "ratio" and "flow".
    """
    wiring, mean = vectorised.Wiring(in_neighbours), math.fsum(x.values()) / len(x)
    values = np.array([x[i] for i in wiring.agents])
    if primitive == "minimum":
        found = vectorised.minimum(wiring, values, loss, draws, draw, LIMIT)
    else:
        of = vectorised.ratio if primitive == "ratio" else vectorised.flow
        found = of(wiring, values, mean, loss, draws, draw, TOLERANCE, LIMIT)
    return [int(rounds) for rounds in found]


def interval(primitive: str, graph: str, loss: float, draws: int) -> tuple[float, float, float]:
    """Estimate how much the median number of rounds to convergence varies between random patterns of
    message loss.

    The median is sampled ``draws`` times. Return the samples' mean and the two ends of their 95 % interval.
    """
    in_neighbours, by_seed = network(graph), []
    for seed in range(SEEDS[graph]):
        rng = np.random.default_rng([seed, 1])  # a separate stream from the one that draws the inputs
        draw = lambda count, rng=rng: rng.random((draws, count))  # noqa: E731
        by_seed.append(
            rounds_by_numpy(primitive, in_neighbours, inputs(in_neighbours, seed), loss, draws, draw)
        )
    medians = np.median(by_seed, axis=0)
    low, high = np.quantile(medians, [0.025, 0.975])
    return float(medians.mean()), float(low), float(high)
