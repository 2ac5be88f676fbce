"""Derive the manual's table of data from real round trips."""

import enum
import math
from dataclasses import dataclass
from typing import NamedTuple

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.docs.blocks import DOCS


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


def run_rounds(*, sent=0, private=0, rule=0, returned=0):
    seen = {}

    def protocol(config):
        heard = yield vicinal.Say(sent)
        (seen["sent"],) = heard.broadcasts.values()
        seen["private"] = config.private["x"]
        seen["rule"] = config.rules["x"]
        return returned

    inputs = {"private": {agent: {"x": private} for agent in "ab"}, "rules": {"x": rule}}
    result = vicinal.run(nx.path_graph("ab"), protocol, virtual=True, **inputs)
    return seen | {"returned": result.values["a"]}


def run_async(*, sent=0, stored=0, returned=0):
    seen = {}

    async def agent(node):
        node.broadcast(sent)
        node.store["x"] = stored
        seen.update(sent=(await node.receive()).body, stored=node.store["x"])
        return returned

    net = vicinal.Simulation([("a", "b")], agent).run()
    return seen | {"returned": net.results["a"]}


def run_for_state(*, state):
    async def agent(node):
        node.state["x"] = state

    return {"state": vicinal.run([("a", "b")], agent, virtual=True).states["a"]["x"]}


# The places of one column must agree.
COLUMNS = [
    [(run_rounds, "sent")],
    [(run_async, "sent"), (run_async, "stored")],
    [(run_rounds, "private"), (run_rounds, "rule")],
    [(run_rounds, "returned")],
    [(run_async, "returned")],
    [(run_for_state, "state")],
]


def describe_trip(value, run, place):
    try:
        copy = run(**{place: value})[place]
    except vicinal.Failure, vicinal.RunFailed, vicinal.ScenarioError:
        return "refused"
    if repr(copy) == repr(value):
        return "kept"
    if isinstance(value, enum.Enum) and copy == value.value:
        return "value"
    return type(copy).__name__


def derive_cells(value):
    cells = []
    for places in COLUMNS:
        (cell,) = {describe_trip(value, run, place) for run, place in places}
        cells.append(cell)
    return cells


def read_table():
    text = (DOCS / "reference" / "data.md").read_text("utf-8")
    rows = [line.split("|")[1:-1] for line in text.splitlines() if line.startswith("|")]
    return {name.strip(): [cell.strip() for cell in cells] for name, *cells in rows[2:]}


@pytest.mark.extended("many small runs")
def test_the_table_says_what_round_trips_give():
    assert read_table() == {name: derive_cells(value) for name, value in ROWS.items()}
