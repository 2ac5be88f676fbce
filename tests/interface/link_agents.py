"""Functions in rounds for the tests of ``links``. Agent processes and Dask workers import this file."""

import numpy as np

from vicinal import Say


def listen(config):
    """Send the round's number in two kinds and on both channels. Agent 0 returns early."""
    log = []
    for step in range(6 if config.agent == 0 else 15):
        reachable = config.reachable
        to = dict.fromkeys([j for j in config.out_neighbours if j != 0][:1], 1000 + step)
        heard = yield Say(step, to=to, kind="b" if step % 3 == 2 else "a")
        log.append((reachable, heard.broadcasts, dict(heard.direct), heard.arrivals))
    return log


def delayed_consensus(config):
    """Move towards the newest value that has come from each neighbour."""
    x = config.private
    latest = {}
    for _ in range(config.rules["rounds"]):
        heard = yield Say(x)
        latest |= heard.broadcasts
        x += 0.2 * sum(theirs - x for theirs in latest.values())
    return x


def track_gradient(config):
    """Minimise the sum of a (x - b)^2 / 2, with the Metropolis weights of each round's graph."""
    a, b = config.private
    x = 0.0
    tracker = a * (x - b)
    for _ in range(config.rules["rounds"]):
        own = np.array([x, tracker])
        degree = len(config.reachable)
        heard = yield Say((degree, own))
        mixed = own + sum((theirs - own) / (1 + max(degree, d)) for d, theirs in heard.broadcasts.values())
        new = mixed[0] - config.rules["step"] * tracker
        tracker = mixed[1] + a * (new - x)
        x = new
    return x


def note_presence(config):
    """Return for each round whether the agent was present, whom it could reach, and whom it heard."""
    log = []
    for step in range(config.rules["rounds"]):
        is_present, reachable = config.present, config.reachable
        heard = yield Say(step, record={"step": step})
        log.append((is_present, reachable, tuple(heard.broadcasts)))
    return log
