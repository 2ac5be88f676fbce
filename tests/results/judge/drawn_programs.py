"""Small programs whose verdict is known: agents find the largest of their doubled nodes, or add 1 to it."""

import asyncio

from vicinal.mechanisms import Say

ROUNDS = 4  # enough for a path of five agents


def largest(config):
    x = 2 * config.agent
    for _ in range(ROUNDS):
        record = {"estimate": x + config.rules["estimate_error"]} if config.rules["estimates"] else None
        heard = yield Say(x, record=record)
        x = max([x, *heard.messages.values()])
    if config.rules["has_world"]:
        x = yield from config.world.act(x)
    return x + config.private


def tell_largest(actions):
    return dict.fromkeys(actions, max(actions.values()))


def are_even(net):
    """Look up the agents 8 and 10, so that this raises if either is missing."""
    return net.results[8] % 2 == net.results[10] % 2 == 0 and min(net.results) == 8


def count_lives(config):
    """Return how often the computation has begun anew."""
    for _ in range(40):
        yield Say(None)
    return config.epoch + config.rules.get("offset", 0)


def count_silent_ticks(config):
    """Return 1 if the neighbour ends more than ten ticks behind, and otherwise 0."""
    for tick in range(40):
        heard = yield Say(tick)
    return int(tick - min(heard.messages.values()) > 10)


async def hear_from_neighbour(node):
    """Return 1 if the neighbour's message arrives within a second, and otherwise 0."""
    node.broadcast(None)
    try:
        await asyncio.wait_for(node.receive(), 1)
    except TimeoutError:
        return 0
    return 1


def are_zero(net):
    return net.results == {"a": 0, "b": 0}
