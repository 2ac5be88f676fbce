"""Agents that store, return and operate on the types that 0.23.0 has added."""

import asyncio
import os
import signal

import attrs
import pandas as pd
from scipy import sparse

from vicinal import Say


@attrs.frozen
class Offer:
    price: float


def build_values():
    index = pd.MultiIndex.from_tuples([("night", 2), ("day", 1)], names=["time", "bus"])
    frame = pd.DataFrame({"load": [1.5, None]}, index=index)
    frame.attrs["unit"] = "kW"
    return {"offer": Offer(1.5), "matrix": sparse.csr_array([[0, 2.5], [1.0, 0]]), "frame": frame}


def is_whole(values):
    built = build_values()
    return (
        values["offer"] == built["offer"]
        and type(values["matrix"]) is sparse.csr_array
        and values["matrix"].toarray().tolist() == built["matrix"].toarray().tolist()
        and values["frame"].equals(built["frame"])
        and values["frame"].attrs == built["frame"].attrs
    )


def echo(config):
    heard = yield Say(config.private)
    (theirs,) = heard.broadcasts.values()
    return theirs


def tally(config, resume=None):
    first, total, kept = resume or (0, 0, build_values())
    for step in range(first, 100):
        if step == 75 and "POWER_CUT" in os.environ:
            os.kill(os.getpid(), signal.SIGKILL)
        heard = yield Say(step, snapshot=(step, total, kept))
        total += sum(heard.broadcasts.values())
    return [first > 0, total, is_whole(kept)]


async def operate(node):
    with node.operation("put", build_values()) as operation:
        operation.result = Offer(2.5)


def has_operations(net):
    return [(is_whole(*x.args), x.result) for x in net.history] == [(True, Offer(2.5))] * 2


async def remember(node):
    if "POWER_CUT" in os.environ:
        node.store.update(build_values())
        await asyncio.sleep(1)
        os.kill(os.getpid(), signal.SIGKILL)
    return is_whole(node.store)
