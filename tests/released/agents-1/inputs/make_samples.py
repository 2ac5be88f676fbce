"""Write the samples of the messages of `live_average` and `run_rounds` into the current folder."""

import asyncio
import contextlib
import json
import time
from dataclasses import replace
from pathlib import Path

import numpy as np

import vicinal
from vicinal.agents import live_average, run_rounds
from vicinal.broker import access, mqtt
from vicinal.broker.embedded import EmbeddedBroker

PLACE = {"network": "site/hall:1", "neighbours": ["a", "b"], "rules": {"period": 0.05, "patience": 600}}
READINGS = {"a": np.array([18.0, 1.0]), "b": np.array([24.0, 2.0])}
START = 1_800_000_600  # of an interval that belongs to the second of two turns


def trade(config):
    (other,) = config.neighbours
    first = yield vicinal.Say(config.private, to={other: (config.agent, config.seed)}, kind="offer")
    mean = (config.private + first.broadcasts[other]) / 2
    while not config.all_settled(True):
        second = yield vicinal.Say(mean)
    return second.broadcasts[other].tolist(), first.direct[other]


async def in_rounds(node):
    offset = START - 0.2 - time.monotonic()
    node.time = lambda: time.monotonic() + offset
    return await run_rounds(node, trade, quantity="load", every=600, turns=["temperature", "load"])


async def average(node):
    node.random.seed(node.id)  # so that a test's node has the incarnation that the stored messages name
    await live_average(node)


async def average_briefly(node):
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(average(node), 0.24)
    return node.state["estimate"]


async def record(agent, file):
    grant = access.Grant("nodes", access.new_password(), ("#",), ("#",))
    published = []
    async with EmbeddedBroker([grant]) as broker:
        address = replace(broker.address, user=grant.user, password=grant.password)
        listener = mqtt.make_transport("builtin", address, "listener", lambda *both: published.append(both))
        await listener.open()
        await listener.subscribe(["site/#"])
        url = f"mqtt://nodes:{grant.password}@127.0.0.1:{address.port}"
        async with (
            vicinal.connect(url, id="a", private=READINGS["a"], store="state", **PLACE) as a,
            vicinal.connect(url, id="b", private=READINGS["b"], **PLACE) as b,
        ):
            a.store["term"] = 3
            print(await asyncio.gather(agent(a), agent(b)))
        await listener.subscribe(["site/#"])
        await listener.close()
    lines = [[topic, payload.hex()] for topic, payload in published]
    Path(file).write_text(json.dumps(lines, indent=1) + "\n")


if __name__ == "__main__":
    asyncio.run(record(average_briefly, "live_average.json"))
    asyncio.run(record(in_rounds, "run_rounds.json"))
