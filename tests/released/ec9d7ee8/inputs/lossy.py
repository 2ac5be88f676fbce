"""An agent whose result depends on the draws of `links`."""

from vicinal import Say


def list_arrivals(config):
    rounds = []
    for step in range(12):
        heard = yield Say(step)
        rounds += heard.broadcasts.values()
    return rounds
