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
SUSCEPTIBLE, INFECTED, RECOVERED = range(3)
INFECTION = 0.2  # the chance for each infected neighbour that is heard in a round
RECOVERY = 0.03  # the chance in each round
Values = dict[int, Any]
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
        """Return each agent's number, opinion, health, trials or rows of a least-squares problem."""
        if self.algorithm == "vote":
            return {i: i for i in graph}
        if self.algorithm == "infect":
            return {i: SUSCEPTIBLE if i % 10 else INFECTED for i in graph}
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


def read_loss_and_delay(links: dict[str, Any]) -> tuple[float, int]:
    """Return the chance that a message is lost, and its longest delay, for a system other than vicinal.

    An edge that is down counts as two losses, each with its own draw.
    """
    _, delay = links.get("delay", (0, 0))
    return links.get("loss", 1 - links.get("up", 1)), delay


def find_next_health(health: int, infected_neighbours: int, draw: float) -> int:
    """Return an agent's state after a round of the epidemic, given a uniform number."""
    if health == SUSCEPTIBLE and draw >= (1 - INFECTION) ** infected_neighbours:
        return INFECTED
    return RECOVERED if health == INFECTED and draw < RECOVERY else health


def prepare_loop(case: Case, loop: Callable[[nx.Graph, Values, int, dict[str, Any]], Values]) -> Job:
    """Return the job of a case, given a function of the graph, the inputs, the rounds and the links."""

    def sweep() -> float:
        results = []
        for loss in SWEPT_LOSSES:
            for seed in range(case.seeds):
                graph = case.draw_graph(seed)
                results.append(loop(graph, case.draw_inputs(graph, seed), case.rounds, {"loss": loss}))
        return measure_spread(results[0].values())

    if case.seeds:
        return sweep
    graph = case.draw_graph(1)
    inputs = case.draw_inputs(graph, 1)
    return lambda: measure_spread(loop(graph, inputs, case.rounds, case.links).values())


EXPERIMENTS = {
    "perfect links": Case(),
    "switching edges": Case(links={"up": 0.6}),
    "lossy links": Case(links={"loss": 0.3}),
    "late messages": Case(links={"delay": [0, 3]}),
    "push-sum to one neighbour": Case("push", {"loss": 0.1}),
    "voter model": Case("vote", {"loss": 0.3}),
    "epidemic": Case("infect", {"loss": 0.3}),
    "gradient tracking": Case("track", rounds=200),
    "30 short runs": Case(agents=12, degree=4, rounds=40, seeds=15),
    "4 short runs on dense graphs": Case(agents=200, degree=18, rounds=10, seeds=2),
}
