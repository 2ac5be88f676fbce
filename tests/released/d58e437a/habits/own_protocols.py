"""Protocol functions as users of version 0.5.0 wrote them, including habits that depend on the mode."""

import collections
import enum

import numpy as np

from vicinal.mechanisms import Say

Point = collections.namedtuple("Point", "x y")


class Phase(enum.StrEnum):
    VOTE = "vote"


def average(config):
    x = np.array([config.private, 1.0])
    for _ in range(5):
        heard = yield Say(x, record={"estimate": x})
        x = x + 0.25 * sum(theirs - x for theirs in heard.messages.values())
    return x.tolist()


def list_received_types(config):
    bodies = ([1, 2], Point(1.0, 2.0), Phase.VOTE, collections.Counter("aab"), np.float64(0.5), np.int32(3))
    types = []
    for body in bodies:
        heard = yield Say(body, to=dict.fromkeys(config.out_neighbours, body))
        received = (*heard.messages.values(), *heard.direct.values())
        types.append([type(theirs).__name__ for theirs in received])
    return types


def send_past_the_neighbours(config):
    heard = yield Say(to=dict.fromkeys(set("abcd") - {config.agent}, config.private))
    return heard.direct


def edit_after_sending(config):
    x = np.full(2, config.private, np.float32)
    for _ in range(3):
        heard = yield Say({"x": x})
        x += sum(theirs["x"] for theirs in heard.messages.values())
    return x.tolist()


def all_habits(config):
    """Run the other functions one after another, so that they share a launch."""
    results = {}
    for habit in (average, list_received_types, send_past_the_neighbours, edit_after_sending):
        results[habit.__name__] = yield from habit(config)
    return results
