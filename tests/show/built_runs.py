"""Runs whose record, result and quantities are written down by hand."""

from dataclasses import replace
from functools import cache

import numpy as np
from matplotlib.figure import Figure

from tests.runner.records import build_record
from vicinal._results.judge.result import Result
from vicinal._show.figures.figure import draw_panel_on_axes
from vicinal._show.figures.plotted_run import PlottedRun
from vicinal.interface._run_data.component import Component
from vicinal.interface._run_data.record import Record
from vicinal.interface.legend import Quantity
from vicinal.interface.mechanism import Mechanism
from vicinal.topologies._python_api.from_python import scenario_from_arguments

AGENTS = ("a", "b", "c")
ROUNDS = (4, 6, 9)
# The values of ``x`` by round and agent, and their largest distances from the targets, divided by 4.
VALUES = ((9.0, 0.0, 3.0), (2.0, -6.0, 1.0), (1.0, -4.0, 3.0))
ERRORS = (2.0, 0.5, 0.25)
TARGETS = {"a": [1.0], "b": [-4.0], "c": [2.0]}
KINDS = {
    "mechanism": {"environment": {"kind": "private-goods", "capacities": [3.0]}, "utilities": {"seed": 0}},
    "function": {"mechanism": {"agent": "tests.interface.gossiping:halve"}},
    "async": {
        "mechanism": {"agent": "tests.interface.gossiping:return_input", "duration": 9.0},
        "synchrony": {"tick": 0.5},
    },
}


@cache
def load(kind="mechanism", *overrides):
    """Return a scenario on the path a - b - c."""
    topology = {"nodes": list(AGENTS), "edges": [["a", "b"], ["b", "c"]]}
    return scenario_from_arguments({"topology": topology, **KINDS[kind]}, overrides=overrides)


def quantity(name="x", **fields):
    return replace(Quantity(name, name, name.upper(), "kW"), **fields)


X = quantity(targets=TARGETS)


class Given(Mechanism):
    """A mechanism that has the given quantities, charts and checks."""

    def __init__(self, quantities, charts, checks):
        self._quantities = quantities
        self._charts = charts
        self._checks = checks

    def quantities(self, found):
        return self._quantities

    def list_period_charts(self, game, found):
        return list(self._charts)

    def checks(self, found):
        return self._checks


def build_result(quantities=(X,), *, charts=(), checks=(), **fields):
    """Return the result of a run of 11 rounds, of which the first four are its setup."""
    result = Result.of_play("given", Component(AGENTS, (), 0, 2, 11, None), {"play_rounds": 7}, {})
    return replace(result, _family=Given(quantities, charts, checks), **fields)


def build_run(quantities=(X,), recorded=None, *, at=ROUNDS, loaded=None, label="run", **fields):
    """Return a run that has ``recorded`` values by name, round and agent. ``fields`` are its result's."""
    recorded = {"x": VALUES} if recorded is None else recorded
    record = build_record(AGENTS, at, recorded) if recorded else Record()
    return PlottedRun(label, build_result(quantities, **fields), record, loaded or load())


def build_error_run(errors, *others, **fields):
    """Return a run that has these errors. The ``others`` are further quantities."""
    recorded = {"gap": np.outer(errors, [0.5, 1.0, 0.25])}
    return build_run([quantity("gap", log=True), *others], recorded, **fields)


def declare_outcome(*columns, **presentation):
    """Return the fields of a result whose outcome has these columns: (name, kind, entries' names, values)."""
    layout = [
        {"name": name, "key": name, "kind": kind, "names": list(names)} for name, kind, names, _ in columns
    ]
    declared = [[name, name] for name, *_ in columns]
    return {
        "numbers": {name: dict(zip(AGENTS, values, strict=False)) for name, *_, values in columns},
        "presentation": {"declared": declared, "payment": None, "layout": layout, **presentation},
    }


def in_band(*runs):
    return [replace(run, in_band=True) for run in runs]


def draw(what, *runs, **options):
    """Return axes that hold one panel."""
    axes = Figure(figsize=(8, 7)).subplots()
    draw_panel_on_axes(axes, runs, what, **options)
    return axes
