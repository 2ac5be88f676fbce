"""Declared classes of each kind, and agents that pass them through every place that holds data."""

import asyncio
import enum
import math
from collections import Counter, OrderedDict, defaultdict, deque
from dataclasses import dataclass, is_dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from fractions import Fraction
from typing import Any, NamedTuple
from uuid import UUID

import numpy as np
from pydantic import BaseModel, Field

import vicinal

PAIR = [(0, 1)]


class Role(enum.Enum):  # declared only by the annotation below
    FOLLOWER = 1
    LEADER = 2


@vicinal.message
class Entry(NamedTuple):
    term: int
    role: Role | None = None


@vicinal.message
@dataclass(frozen=True, slots=True)
class Vote:
    term: int


@dataclass(frozen=True, slots=True)
class PreVote(Vote):  # declared only by its base
    pass


@vicinal.message
@dataclass
class Box:
    item: Any


@vicinal.message
class Bid(BaseModel):
    price: float = Field(ge=0)
    days: list[date] = []


def fill_box():
    classes = [Role.LEADER, Entry(1, Role.FOLLOWER), PreVote(2), Bid(price=1.5), {Vote(1): {Role.LEADER}}]
    containers = [
        (1, [2]),
        {3},
        frozenset("ab"),
        {(0, 1): []},
        {b"k": 1},
        Counter("aab"),
        OrderedDict(b=1, a=2),
    ]
    containers += [deque([1], maxlen=2), defaultdict(list, a=[1]), np.arange(3, dtype=np.float32)]
    times = [date(2024, 2, 29), time(8), datetime(2024, 1, 1, tzinfo=UTC), timedelta(-1, 2, 3)]
    scalars = [b"\xff", UUID(int=5), Decimal("1.10"), Fraction(1, 3), math.inf, 2**70, None]
    return Box([*classes, *containers, *times, *scalars])


def spell(value):
    """Return a form that is equal only for equal values whose parts all have the same types."""
    if is_dataclass(value):
        return type(value), [spell(getattr(value, name)) for name in value.__dataclass_fields__]
    if isinstance(value, dict):
        return type(value), getattr(value, "default_factory", None), [*map(spell, value.items())]
    if isinstance(value, set | frozenset):
        return type(value), sorted(map(repr, value))
    if isinstance(value, list | tuple | deque):
        return type(value), getattr(value, "maxlen", None), [*map(spell, value)]
    return type(value), repr(value), getattr(value, "model_fields_set", None)


async def echo(node):
    """Agent 0 sends its input in a call. Agent 1 stores that, and replies with it and with its rule."""
    if node.id == 1:
        message = await node.receive()
        node.store["box"] = message.body
        node.state["box"] = node.store["box"]
        return node.reply(message, (node.store["box"], node.rules["box"]))
    async with asyncio.timeout(30):
        with node.operation("echo", Vote(1)) as op:
            op.result = await node.call(1, node.private)
    return op.result


def send_local_class(config):
    @dataclass
    class Local:
        pass

    yield vicinal.Say(Local())


def swap(config):
    (other,) = config.neighbours
    heard = yield vicinal.Say(config.private, to={other: config.rules["box"]})
    return heard.broadcasts[other], heard.direct[other]
