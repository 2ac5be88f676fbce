"""The experiments as protocol functions."""

import logging
from functools import partial
from typing import TYPE_CHECKING, Any

import numpy as np

import vicinal
from benchmarks.experiments.cases import (
    DIMENSION,
    INFECTED,
    RATE,
    STEP,
    SWEPT_LOSSES,
    Case,
    Job,
    find_next_health,
    measure_spread,
)

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, Protocol


def average(config: AgentConfig) -> Protocol:
    """Move towards the neighbours."""
    x = config.private
    for _ in range(config.rules["rounds"]):
        heard = yield vicinal.Say(x, record={"estimate": x})
        x = x + STEP * sum(y - x for y in heard.broadcasts.values())
    return x


def average_with_summary(config: AgentConfig) -> Protocol:
    """Do as ``average`` for a vector of trials, and record only their mean square."""
    x = config.private
    for _ in range(config.rules["rounds"]):
        heard = yield vicinal.Say(x, record={"square": x @ x / len(x)})
        x = x + STEP * sum(y - x for y in heard.broadcasts.values())
    return x


def average_with_kind(config: AgentConfig) -> Protocol:
    """Do as ``average``, in messages with a kind."""
    x = config.private
    for _ in range(config.rules["rounds"]):
        heard = yield vicinal.Say(x, kind="mix", record={"estimate": x})
        x = x + STEP * sum(y - x for y in heard.broadcasts.values())
    return x


def average_in_dicts(config: AgentConfig) -> Protocol:
    """Do as ``average``, with a dict as the body."""
    x = config.private
    for _ in range(config.rules["rounds"]):
        heard = yield vicinal.Say({"x": x}, record={"estimate": x})
        x = x + STEP * sum(body["x"] - x for body in heard.broadcasts.values())
    return x


def push(config: AgentConfig) -> Protocol:
    """Send half of the mass and the weight to one random neighbour."""
    mass = config.private
    weight = 1.0
    for _ in range(config.rules["rounds"]):
        mass /= 2
        weight /= 2
        to = {config.random.choice(config.neighbours): (mass, weight)}
        heard = yield vicinal.Say(to=to, record={"estimate": mass / weight})
        for more_mass, more_weight in heard.direct.values():
            mass += more_mass
            weight += more_weight
    return mass / weight


def track(config: AgentConfig) -> Protocol:
    """Solve a least-squares problem by gradient tracking."""
    a, b = config.private
    size = 1 + len(config.neighbours)
    x = np.zeros(DIMENSION)
    y = gradient = a.T @ (a @ x - b)
    for _ in range(config.rules["rounds"]):
        heard = yield vicinal.Say((x, y), record={"estimate": x})
        received = heard.broadcasts.values()
        x = (x + sum(u for u, _ in received)) / size - RATE * y
        old = gradient
        gradient = a.T @ (a @ x - b)
        y = (y + sum(v for _, v in received)) / size + gradient - old
    return x


def vote(config: AgentConfig) -> Protocol:
    """Adopt the opinion of a random neighbour that was heard."""
    opinion = config.private
    choose = config.random.choice
    for _ in range(config.rules["rounds"]):
        heard = yield vicinal.Say(opinion, record={"opinion": opinion})
        if opinions := [*heard.broadcasts.values()]:
            opinion = choose(opinions)
    return opinion


def infect(config: AgentConfig) -> Protocol:
    """Catch a disease from the infected neighbours that were heard, and recover from it."""
    health = config.private
    draw = config.random.random
    for _ in range(config.rules["rounds"]):
        heard = yield vicinal.Say(health, record={"health": health})
        health = find_next_health(health, [*heard.broadcasts.values()].count(INFECTED), draw())
    return health


def find_mean(inputs: dict[int, Any]) -> Any:
    """Return the answer of averaging."""
    return np.mean(list(inputs.values()), axis=0)


def prepare(case: Case) -> Job:
    """Return the job of a case."""
    logging.getLogger("vicinal").setLevel(logging.ERROR)  # short and lossy runs miss the mean
    function = globals()[case.algorithm]
    options = {"rules": {"rounds": case.rounds}, "lockstep": True, **case.options}
    if case.seeds:
        grid = {"links.loss": list(SWEPT_LOSSES)}
        options |= {"grid": grid, "seeds": case.seeds, "private": case.draw_inputs, "expected": find_mean}
        sweep = partial(vicinal.sweep, case.draw_graph, function, curves=True, **options)
        return lambda: float(np.asarray(sweep()["spread"])[0])
    graph = case.draw_graph(1)
    inputs = case.draw_inputs(graph, 1)
    if function is average and not case.links:
        options.setdefault("expected", find_mean(inputs))
    run = partial(vicinal.run, graph, function, private=inputs, links=case.links or None, **options)
    return lambda: measure_spread(run().values.values())
