"""Protocols and async agents with long steps, large messages and typed arrays."""

import hashlib
import os
import signal
import threading
from pathlib import Path

import networkx
import numpy as np
from numpy import random

from vicinal.mechanisms import Say

__imported_in__ = os.getpid()  # under an ordinary name, agents would get the caller's value


def describe(array):
    return [str(array.dtype), list(array.shape), hashlib.sha256(array.tobytes()).hexdigest()]


def mix(config):
    """Send a transposed float32 matrix, whose sum depends on its layout, with integers and a scalar."""
    rng = np.random.default_rng(int(config.agent))
    weights, seen = rng.normal(size=(150, 90)).astype(np.float32), []
    for _ in range(2):
        counts = {j: np.arange(3, dtype=np.int16) for j in config.out_neighbours}
        heard = yield Say((weights.T, weights.sum()), to=counts, kind="mix")
        for j, (theirs, total) in heard.messages.items():
            seen += [describe(theirs), describe(total), describe(heard.direct[j]), float(theirs.sum())]
            weights = (weights + theirs.T) / 2
    return seen


def average_and_crash(config, resume=None):
    """Average a float32 vector. Agent 0 dies once in round 2, after which messages must be sent again."""
    first, x = resume or (0, np.full(config.rules["size"], int(config.agent), np.float32))
    marker = config.rules.get("marker")
    for k in range(first, 4):
        if k == 2 and config.agent == 0 and marker and not Path(marker).exists():
            Path(marker).touch()
            os.kill(os.getpid(), signal.SIGKILL)
        heard = yield Say(x, kind="average", snapshot=(k, x))
        x = 0.75 * x + 0.25 * sum(heard.messages.values())
    return describe(x)


def hang(config):
    """Agent 2 never finishes its second step."""
    for k in range(3):
        if k == 1 and config.agent == 2:
            threading.Event().wait()
        yield Say(1.0, kind="hang")


async def echo_types(node):
    """Return how an array arrives, and how it comes back from the store."""
    node.store["x"] = np.arange(3, dtype=np.float32)
    node.broadcast({"x": np.ones(node.rules["size"], np.float32), "set": {1}})
    body = (await node.receive()).body
    return [str(getattr(x, "dtype", type(x).__name__)) for x in (body["x"], node.store["x"], body["set"])]


async def draw(node):
    return [random.random(), os.getpid() == __imported_in__, len(networkx.path_graph(2))]


async def compute_forever(node):
    while True:
        pass
