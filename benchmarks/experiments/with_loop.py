"""The experiments as plain loops over the agents. Like vicinal, they find the error of every round."""

import random
import statistics
from typing import TYPE_CHECKING, Any

import numpy as np

from benchmarks.experiments.cases import (
    DIMENSION,
    INFECTED,
    RATE,
    STEP,
    Case,
    Job,
    Values,
    find_next_health,
    prepare_loop,
    read_loss_and_delay,
)

if TYPE_CHECKING:
    import networkx as nx


def average(graph: nx.Graph, x: Values, rounds: int, links: dict[str, Any]) -> Values:
    """Move towards the neighbours."""
    loss, delay = read_loss_and_delay(links)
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


def vote(graph: nx.Graph, x: Values, rounds: int, links: dict[str, Any]) -> Values:
    """Adopt the opinion of a random neighbour that was heard."""
    loss = links["loss"]
    draw = random.Random(1)
    opinions = []
    for _ in range(rounds):
        heard = {i: [x[j] for j in graph[i] if draw.random() >= loss] for i in graph}
        x = {i: draw.choice(heard[i]) if heard[i] else x[i] for i in graph}
        opinions.append(len(set(x.values())))
    return x


def infect(graph: nx.Graph, x: Values, rounds: int, links: dict[str, Any]) -> Values:
    """Catch a disease from the infected neighbours that were heard, and recover from it."""
    loss = links["loss"]
    draw = random.Random(1).random
    infected = []
    for _ in range(rounds):
        heard = {i: [x[j] for j in graph[i] if draw() >= loss] for i in graph}
        x = {i: find_next_health(x[i], heard[i].count(INFECTED), draw()) for i in graph}
        infected.append([*x.values()].count(INFECTED))
    return x


def prepare(case: Case) -> Job:
    """Return the job of a case."""
    return prepare_loop(case, globals()[case.algorithm])
