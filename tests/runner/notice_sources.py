"""Small mechanisms and functions whose runs each give one kind of notice about their result."""

import asyncio
import math

from vicinal.mechanisms import Allocation, DirectMechanism, Say


class Keep(DirectMechanism):
    """Each agent gets one unit."""

    def protocol(self, agent, private, routes):
        yield Say(None)
        return Allocation([1.0])

    def utility(self, private, allocation):
        return private * allocation[0]


class Priceless(Keep):
    def judge(self, run):
        return {**super().judge(run), "regret": math.nan}


class Priority(Keep):
    """Whoever claims the role "urgent" gets twice as much."""

    def protocol(self, agent, private, routes):
        yield Say(None)
        return Allocation([2.0 if private["role"] == "urgent" else 1.0])

    def utility(self, private, allocation):
        return private["value"] * allocation[0]


def record_text(config):
    for _ in range(2):
        yield Say(None, record={"mood": "fine"})
    return 1.0


def diverge(config):
    for loss in (1.0, 1.0, math.inf):
        yield Say(None, record={"loss": loss})
    return 1.0


def stay(config):
    """Keep the input's ``x``, without hearing anybody."""
    for _ in range(3):
        yield Say(None, record={"estimate": config.private["x"]})
    return config.private["x"]


def jump(config):
    """Start at the input's ``start``, and be at its ``x`` after one round."""
    for x in (config.private["start"], config.private["x"], config.private["x"]):
        yield Say(None, record={"estimate": x})
    return config.private["x"]


def return_input(config):
    yield Say(None)
    return config.private


def decay(config):
    x = 1.0
    for _ in range(25):
        yield Say(x, record={"estimate": x}, takes=config.private["seconds"])
        x *= config.private["pace"]
    return x


def report_score(config):
    for _ in range(3):
        yield Say(None, record={"score": config.private})
    return 1.0


async def stay_forever(node):
    node.record(estimate=node.private["x"])
    await asyncio.Event().wait()


async def jump_forever(node):
    node.record(estimate=node.private["start"])
    await stay_forever(node)
