"""The experiments, their graphs and their inputs. Every system runs these."""

import random
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any

import networkx as nx
import numpy as np

STEP = 0.05  # of averaging
RATE = 0.01  # of gradient tracking
DIMENSION = 10
SWEPT_LOSSES = (0.0, 0.2)
# A job returns the spread of its first run's results, which the plain loop must confirm.
Job = Callable[[], float]


@dataclass(frozen=True)
class Case:
    """An algorithm on a random regular graph.

    Attributes:
        seeds: if not 0, a sweep over so many graphs and ``SWEPT_LOSSES``.
        trials: if not 0, each agent's number is a vector with so many entries.
        options: further arguments of ``vicinal.run``.
    """

    algorithm: str = "average"
    links: dict[str, Any] = field(default_factory=dict)
    agents: int = 50
    degree: int = 10
    rounds: int = 600
    seeds: int = 0
    trials: int = 0
    options: dict[str, Any] = field(default_factory=dict)

    def draw_graph(self, seed: int) -> nx.Graph:
        """Return the graph of a seed."""
        return nx.random_regular_graph(self.degree, self.agents, seed=seed)

    def draw_inputs(self, graph: nx.Graph, seed: int) -> dict[int, Any]:
        """Return each agent's number, its vector of trials, or its rows of a least-squares problem."""
        generator = np.random.default_rng(seed)
        if self.algorithm == "track":
            return {i: (generator.normal(size=(5, DIMENSION)), generator.normal(size=5)) for i in graph}
        if self.trials:
            return {i: generator.uniform(0, 10, self.trials) for i in graph}
        draw = random.Random(seed)
        return {i: draw.uniform(0, 10) for i in graph}


def measure_spread(values: Iterable[Any]) -> float:
    """Return the largest difference between two agents' values."""
    return float(np.ptp(np.array(list(values)), axis=0).max())


EXPERIMENTS = {
    "perfect links": Case(),
    "switching edges": Case(links={"up": 0.6}),
    "lossy links": Case(links={"loss": 0.3}),
    "late messages": Case(links={"delay": [0, 3]}),
    "push-sum to one neighbour": Case("push", {"loss": 0.1}),
    "gradient tracking": Case("track", rounds=200),
    "30 short runs": Case(agents=12, degree=4, rounds=40, seeds=15),
    "4 short runs on dense graphs": Case(agents=200, degree=18, rounds=10, seeds=2),
}
