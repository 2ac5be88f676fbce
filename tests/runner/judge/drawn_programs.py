"""Small programs whose verdict is known: agents find the largest of their even inputs, or add 1 to it."""

from vicinal.mechanisms import Say

ROUNDS = 4  # enough for a path of five agents


def largest(config):
    x = config.private["input"]
    for _ in range(ROUNDS):
        record = {"estimate": x + config.rules["estimate_error"]} if config.rules["estimates"] else None
        heard = yield Say(x, record=record)
        x = max([x, *heard.messages.values()])
    if config.rules["has_world"]:
        x = yield from config.world.act(x)
    return x + config.private["error"]


def tell_largest(actions):
    return dict.fromkeys(actions, max(actions.values()))


def are_even(net):
    """Look up the agents 8 and 10, so that this raises if either is missing."""
    return net.results[8] % 2 == net.results[10] % 2 == 0


def count_lives(config):
    """Return how often the computation has begun anew, after more ticks than the faults of a test last."""
    for _ in range(40):
        yield Say(None)
    return config.epoch + config.rules.get("offset", 0)


def count_silent_ticks(config):
    """Return the last ticks' number, minus that of the neighbour, which a pause makes large."""
    for tick in range(40):
        heard = yield Say(tick)
    return int(tick - min(heard.messages.values()) > 10)


def are_zero(net):
    return net.results == {"a": 0, "b": 0}
