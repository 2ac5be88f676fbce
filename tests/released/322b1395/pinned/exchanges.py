"""Ordinary programs: a world with arrays, and async agents that average in rounds of their own."""

import numpy as np

from vicinal.mechanisms import Say


def rooms(config):
    heat = {agent: np.array([18.0 + k, 0.0]) for k, agent in enumerate(config.agents)}
    while True:
        total = float(sum(room[0] for room in heat.values()))
        actions = yield Say(to=heat, record={"total": total})
        heat = {agent: np.array([0.9 * room[0] + actions[agent], actions[agent]]) for agent, room in heat.items()}


def heater(config):
    for _ in range(5):
        own = float(config.world.reading[0])
        heard = yield Say(own)
        power = 2.0 + sum(other - own for other in heard.messages.values()) / 4
        yield from config.world.act(power, record={"power": power})
    return float(config.world.reading[0])


async def average(node):
    x, early = node.private, {}
    for k in range(6):
        node.broadcast({"round": k, "x": x})
        while len(early.setdefault(k, {})) < len(node.neighbours):
            message = await node.receive()
            early.setdefault(message.body["round"], {})[message.sender] = message.body["x"]
        x += sum(early[k][other] - x for other in node.neighbours) / 4
    return x
