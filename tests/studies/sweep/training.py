"""Agents that record numbers which a test can compute by hand."""

import asyncio

from vicinal.mechanisms import Say

ODD_NAME = "test/acc@0.5 [/b] $^$"


def descend(config):
    for k in range(5):
        record = {"loss": config.private * config.rules["factor"] ** k + config.seed, "weights": [k, k]}
        if k <= config.private:  # the agents stop recording it in different rounds
            record[ODD_NAME] = -k
        yield Say(1.0, record=record)


async def descend_async(node):
    for k in range(3):
        node.record(loss=node.private - k)
        await asyncio.sleep(1)


def record_many(config):
    yield Say(None, record={f"m{k:02}": k for k in range(18)})
