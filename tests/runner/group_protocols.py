"""Protocol functions for the tests of host groups."""

import math
import os
import random
import signal
import time
from pathlib import Path

import numpy as np

from vicinal.mechanisms import Say, until_all_return


def chatter(config):
    """Send messages of many types, and return all that arrived. The private input is the number of rounds."""
    rng = random.Random(f"{config.seed}/{config.agent}")
    x = np.array([[rng.random() for _ in range(3)] for _ in range(2)])
    received = []
    for round_ in range(config.private):
        bodies = [None, x, x.T, x.astype(np.float32), [round_, x[0, 0]], {"x": x, "n": [1]}, "text"]
        to = {j: rng.choice(bodies) for j in config.out_neighbours if rng.random() < 0.3}
        heard = yield Say(rng.choice(bodies), to=to, record={"sum": x.sum()})
        received.append(repr((heard.broadcasts, heard.direct, heard.gone)))
        for body in (*heard.broadcasts.values(), *heard.direct.values()):
            if isinstance(body, dict):
                body = body.pop("x")  # which no other listener may notice
            if isinstance(body, np.ndarray):
                body *= 0.7
                x = x + body.reshape(2, 3)
    return [x, received]


def chatter_until_all_return(config):
    return (yield from until_all_return(chatter(config), diameter=config.rules["diameter"]))


def misbehave(config):
    """Send ones for three rounds. In round 1, an agent makes the mistake that its private input names."""
    yield Say(1.0)
    match config.private:
        case "raises":
            raise KeyError("price")
        case "returns":
            return None
        case "sleeps":
            Path(config.rules["folder"], "asleep").touch()
            time.sleep(600)
        case "not finite":
            yield Say(math.nan)
        case "not encodable":
            yield Say(1.0, to={j: object() for j in config.out_neighbours})
        case "long":
            yield Say(bytes(600_000))
        case "other kind":
            yield Say(1.0, kind="other")
        case "no text as kind":
            yield Say(1.0, kind=5)
        case "refuses":
            yield Say(1.0, accepts=lambda body, sender: False)
        case "refuses direct":
            yield Say(1.0, accepts_direct=lambda body, sender: False)
        case "validator raises":
            yield Say(1.0, accepts=lambda body, sender: body[0])
        case _:
            yield Say(1.0, to=dict.fromkeys(config.out_neighbours, 2.0))
    yield Say(1.0)
    return 1


def average_and_die_once(config):
    """Average for 20 rounds. In round 10, agent 0 kills its process unless the file ``mark`` exists."""
    x = float(config.private)
    for round_ in range(20):
        if (config.agent, round_) == (0, 10) and not (mark := Path(config.rules["mark"])).exists():
            mark.touch()
            os.kill(os.getpid(), signal.SIGKILL)
        heard = yield Say(x, record={"estimate": x})
        x += sum(y - x for y in heard.messages.values()) / 3
    return x
