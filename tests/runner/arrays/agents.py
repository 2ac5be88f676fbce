"""Agents that compute with arrays, and the answers that they must give."""

import asyncio

import numpy as np

from vicinal.mechanisms import Say


def echo(config):
    yield Say(None)
    return {"private": config.private, "rules": config.rules.get("public")}


def add_neighbours(config):
    """Add the shard to the public offset in place, which shows if a copy is shared or used twice."""
    total = config.rules["offset"]
    config.private["rows"] *= 2
    total += config.private["rows"]
    for _ in range(config.rules.get("rounds", 1)):
        heard = yield Say(total[:3], record={"first": float(total[0])})
    total[:3] += sum(heard.messages.values())
    return total


async def add_neighbours_async(node):
    total = node.rules["offset"]
    node.private["rows"] *= 2
    total += node.private["rows"]
    await asyncio.sleep(node.rules.get("wait", 0))
    node.broadcast(total[:3])
    body = (await node.receive()).body
    assert body.dtype == np.float32
    total[:3] += body
    node.record(estimate=total[:2000])
    return total


def answer_for_a_pair(inputs, rules):
    a, b = (rules["offset"] + 2 * inputs[agent]["rows"] for agent in "ab")
    a[:3] = b[:3] = a[:3] + b[:3]
    return {"a": a, "b": b}


def results_are_arrays(snapshot):
    return [value.dtype for value in snapshot.results.values()] == [np.float32] * 2


def fill(config):
    yield Say(None)
    return np.full(config.private, config.rules["value"])


def record_private(config):
    for factor in (1, 2):
        yield Say(None, record={"estimate": factor * config.private})
    return config.private
