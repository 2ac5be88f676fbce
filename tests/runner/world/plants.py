"""A small world, a protocol function that uses it, and the plain loop that both must equal."""

import networkx as nx

from vicinal.mechanisms import Say

LINE = nx.path_graph("abcd")
STEPS = 12


def arena(config):
    position = {robot: float(k * k) for k, robot in enumerate(config.agents)}
    while True:
        moves = yield Say(to=position, record={"top": max(position.values())})
        position = {robot: position[robot] + moves[robot] for robot in position}


def gather(config, resume=None):
    for step in range(resume or 0, config.rules.get("steps", STEPS)):
        x = config.world.reading
        heard = yield Say(x, record={"x": x}, snapshot=step)
        yield from config.world.act(sum(y - x for y in heard.messages.values()) / 3)
    return config.world.reading


def gather_without_world(config):
    """Send to the neighbours what ``gather`` sends them."""
    x = 0.5
    yield Say(kind="<read>")
    for _ in range(STEPS):
        yield Say(x)
        yield Say(kind="<act>")
        yield Say(kind="<read>")
    yield Say(kind="<return>")
    return x


def gather_in_a_loop(steps=STEPS):
    position = {robot: float(k * k) for k, robot in enumerate(LINE)}
    for _ in range(steps):
        position = {i: x + sum(position[j] - x for j in sorted(LINE[i])) / 3 for i, x in position.items()}
    return position
