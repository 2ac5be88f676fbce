"""Derive the table of docs/reference/data.md from real round trips."""

import enum
import math
from dataclasses import dataclass
from typing import NamedTuple

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.docs.blocks import DOCS
from vicinal.agents import Failure, Simulation


@dataclass
class Plain:
    x: int


class Point(NamedTuple):
    x: int


class Colour(enum.Enum):
    RED = "red"


@vicinal.message
@dataclass
class Declared:
    items: list


ROWS = {
    "class with `@vicinal.message`": Declared([{1}]),
    "other dataclass": Plain(1),
    "other NamedTuple": Point(1),
    "other enum": Colour.RED,
    "tuple": (1, 2),
    "list": [1, 2],
    "set": {1, 2},
    "dict with numbers as keys": {1: 2},
    "bytes": b"a",
    "float64 array": np.ones(2),
    "other array of numbers": np.ones(2, np.float32),
    "infinity": math.inf,
    "NaN": math.nan,
}


def run_rounds(native, *, sent=0, private=0, rule=0, returned=0):
    seen = {}

    def protocol(config):
        heard = yield vicinal.Say(sent)
        (seen["sent"],) = heard.broadcasts.values()
        seen["private"] = config.private["x"]
        seen["rule"] = config.rules["x"]
        return returned

    inputs = {"private": {agent: {"x": private} for agent in "ab"}, "rules": {"x": rule}}
    result = vicinal.run(nx.path_graph("ab"), protocol=protocol, native=native, virtual=True, **inputs)
    return seen | {"returned": result.values["a"]}


def run_async(native, *, sent=0, stored=0, state=0, returned=0):
    seen = {}

    async def agent(node):
        node.broadcast(sent)
        node.store["x"] = stored
        node.state["x"] = state
        seen.update(sent=(await node.receive()).body, stored=node.store["x"])
        return returned

    net = Simulation([("a", "b")], agent, native=native).run()
    return seen | {"state": net.states["a"]["x"], "returned": net.results["a"]}


# The places of one column must agree.
COLUMNS = [
    [(run_rounds, "sent")],
    [(run_async, "sent"), (run_async, "stored")],
    [(run_rounds, "private"), (run_rounds, "rule")],
    [(run_rounds, "returned")],
    [(run_async, "returned"), (run_async, "state")],
]


def describe_trip(value, run, place, native):
    try:
        copy = run(native, **{place: value})[place]
    except (Failure, vicinal.RunFailed, vicinal.ScenarioError):
        return "refused"
    if repr(copy) == repr(value):
        return "kept"
    if isinstance(value, enum.Enum) and copy == value.value:
        return "value"
    if isinstance(value, dict) and list(copy) == [*map(str, value)]:
        return "text keys"
    return type(copy).__name__


def derive_cell(value, places):
    (native,) = {describe_trip(value, run, place, True) for run, place in places}
    (plain,) = {describe_trip(value, run, place, False) for run, place in places}
    return native if native == plain else f"{native} ({plain})"


def derive_row(name):
    return f"| {name} | {' | '.join(derive_cell(ROWS[name], places) for places in COLUMNS)} |"


@pytest.mark.extended("many small runs")
def test_the_table_says_what_round_trips_give():
    lines = (DOCS / "reference/data.md").read_text("utf-8").splitlines()
    assert [line for line in lines if line.startswith("|")][2:] == [*map(derive_row, ROWS)]
