"""A protocol that is given arrays, and relies on receiving them as lists."""

import numpy as np

from vicinal.mechanisms import Say


def mix(config):
    for given in (config.private["start"], config.private["labels"][0], config.rules["steps"]):
        assert type(given) is list
    x = np.array(config.private["start"])
    for _ in range(config.rules["rounds"]):
        heard = yield Say(x, record={"estimate": x})
        x = x + np.array(config.rules["steps"]) * sum(other - x for other in heard.messages.values())
    return x
