"""Test that an input which takes no memory yet is refused before it does."""

import itertools

import numpy as np
import pytest

import vicinal

PATH = [(0, 1), (1, 2)]
HUGE = range(10**12)


def last_entry(config):
    yield vicinal.Say(1)
    return config.rules["steps"][-1]


@pytest.mark.parametrize(
    ("agent", "arguments"),
    [
        ("consensus", {"private": HUGE}),
        ("consensus", {"private": dict.fromkeys(range(3), HUGE)}),
        ("summary", {"capacities": HUGE}),
        (last_entry, {"rules": {"steps": [range(10**30)]}}),
        (last_entry, {"rules": {"steps": [range(10**6)] * 1000}}),
        (last_entry, {"expected": HUGE}),
        (last_entry, {"expected": lambda inputs: HUGE, "private": {0: 1, 1: 1, 2: 1}}),
        (last_entry, {"overrides": {"mechanism.rules.steps": HUGE}}),
        (last_entry, {"seed": HUGE}),
    ],
)
def test_a_huge_range_is_refused(agent, arguments):
    with pytest.raises(vicinal.ScenarioError, match="more than 500,000,000 entries"):
        vicinal.run(PATH, agent, lockstep=True, out=False, **arguments)


@pytest.mark.parametrize("argument", ["source", "utilities", "capacities", "private", "rules"])
def test_a_huge_view_is_refused(argument):
    view = np.broadcast_to(1.0, (10**6, 10**6))
    call = {"source": PATH, argument: {"steps": [view]} if argument == "rules" else view}
    with pytest.raises(vicinal.ScenarioError, match=f"{argument}: has a view of more than 500,000,000"):
        vicinal.run(agent="summary", lockstep=True, out=False, **call)


def test_an_ordinary_view_is_an_input():
    rules = {"steps": np.broadcast_to(2.0, 1000)}
    assert vicinal.run(PATH, last_entry, rules=rules, lockstep=True, out=False).values[0] == 2


def test_an_ordinary_range_is_an_input():
    result = vicinal.run(PATH, last_entry, rules={"steps": range(0, 10**12, 10**9)}, lockstep=True, out=False)
    assert result.values[0] == 10**12 - 10**9


def test_an_endless_iterator_of_edges_is_refused():
    with pytest.raises(vicinal.ScenarioError, match="graph: yields more than"):
        vicinal.run(itertools.repeat((0, 1)), last_entry, lockstep=True, out=False)
