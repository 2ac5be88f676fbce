"""Agents that store, return and operate on values whose types plain JSON would lose."""

import asyncio
import enum
import os
import signal
from collections import Counter, deque
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from fractions import Fraction

from vicinal import Say


class Role(enum.Enum):
    LEADER = 1


@dataclass(frozen=True)
class Offer:
    price: Decimal
    role: Role


def build_values():
    return {
        "offer": Offer(Decimal("1.10"), Role.LEADER),
        date(2030, 5, 17): [Fraction(1, 3), b"\x00\xff", 2j],
        (1, 2): (Counter("aab"), deque([1, 2], 5), frozenset({3}), range(4)),
    }


def echo(config):
    heard = yield Say(config.private)
    (theirs,) = heard.broadcasts.values()
    return theirs


def count_rounds(config):
    for _ in range(20):
        yield Say(1)
    return config.rules["answer"]


def mean(inputs):
    return sum(inputs.values()) / len(inputs)


async def operate(node):
    with node.operation("put", build_values()) as operation:
        operation.result = [Role.LEADER]
    node.state["values"] = build_values()


def has_operations(net):
    return [(x.args, x.result) for x in net.history] == [((build_values(),), [Role.LEADER])] * 2


async def remember(node):
    if "POWER_CUT" in os.environ:
        node.store.update(build_values())
        await asyncio.sleep(1)
        os.kill(os.getpid(), signal.SIGKILL)
    return sorted(map(repr, node.store.items())) == sorted(map(repr, build_values().items()))
