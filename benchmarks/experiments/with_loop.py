"""The experiments as plain loops over the agents. Like vicinal, they find the error of every round."""

import random
import statistics
from typing import TYPE_CHECKING, Any

import numpy as np

from benchmarks.experiments.cases import DIMENSION, RATE, STEP, SWEPT_LOSSES, Case, Job, measure_spread

if TYPE_CHECKING:
    import networkx as nx

Values = dict[int, Any]


def average(graph: nx.Graph, x: Values, rounds: int, links: dict[str, Any]) -> Values:
    """Move towards the neighbours. An edge that is down counts as two losses, each with its own draw."""
    loss = links.get("loss", 1 - links.get("up", 1))
    _, delay = links.get("delay", (0, 0))
    draw = random.Random(1).random
    mean = statistics.fmean(x.values())
    history: list[Values] = []
    errors = []
    for _ in range(rounds):
        history = [x, *history[:delay]]
        if delay:
            x = {
                i: x[i] + STEP * sum(history[int(draw() * len(history))][j] - x[i] for j in graph[i])
                for i in graph
            }
        else:
            x = {
                i: x[i] + STEP * sum(x[j] - x[i] for j in graph[i] if not loss or draw() >= loss)
                for i in graph
            }
        errors.append(max(abs(value - mean) for value in x.values()))
    return x


def push(graph: nx.Graph, x: Values, rounds: int, links: dict[str, Any]) -> Values:
    """Send half of the mass and the weight to one random neighbour."""
    loss = links["loss"]
    draw = random.Random(1)
    mean = statistics.fmean(x.values())
    held = {i: (x[i], 1.0) for i in graph}
    neighbours = {i: list(graph[i]) for i in graph}
    errors = []
    for _ in range(rounds):
        halves = {i: (mass / 2, weight / 2) for i, (mass, weight) in held.items()}
        held = dict(halves)
        for i, (mass, weight) in halves.items():
            j = draw.choice(neighbours[i])
            if draw.random() >= loss:
                held[j] = held[j][0] + mass, held[j][1] + weight
        errors.append(max(abs(mass / weight - mean) for mass, weight in held.values()))
    return {i: mass / weight for i, (mass, weight) in held.items()}


def track(graph: nx.Graph, data: Values, rounds: int, links: dict[str, Any]) -> Values:
    """Solve a least-squares problem by gradient tracking."""
    size = 1 + graph.degree[0]
    x = {i: np.zeros(DIMENSION) for i in graph}
    y = gradient = {i: a.T @ (a @ x[i] - b) for i, (a, b) in data.items()}
    for _ in range(rounds):
        x = {i: (x[i] + sum(x[j] for j in graph[i])) / size - RATE * y[i] for i in graph}
        old = gradient
        gradient = {i: a.T @ (a @ x[i] - b) for i, (a, b) in data.items()}
        y = {i: (y[i] + sum(y[j] for j in graph[i])) / size + gradient[i] - old[i] for i in graph}
    return x


def prepare(case: Case) -> Job:
    """Return the job of a case."""
    loop = {"average": average, "push": push, "track": track}[case.algorithm]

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
