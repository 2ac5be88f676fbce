"""Test that exact ties between assignments go by the order in which the user gave the agents."""

import itertools
import json
from pathlib import Path

import numpy as np
import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal.mechanisms.apex._protocol.optimal_assignment import solve_assignment

NAMES = [["a", "b", "c", "d"], ["d", "c", "b", "a"], ["東京", "b b", "Ünal", "a"], [10, 9, 2, 1]]


def run(names, environment, out=False, **settings):
    name = "apex-matching" if "side" in environment else "apex-allocation"
    edges, mechanism = list(itertools.pairwise(names)), {"name": name, "rounds": 1, **settings}
    return vicinal.run(edges, mechanism, environment=environment, lockstep=True, plot=False, out=out)


def rooms(a, b, c, d):
    """The first two agents want only one room. They differ in a room that neither gets, so share nothing."""
    scores = {a: [8, 0, 0, 0], b: [8, 0, 0, 1], c: [0, 0, 8, 0], d: [0, 0, 0, 8]}
    return {"items": ["north", "east", "south", "west"], "scores": scores}


def pairs(a, b, c, d):
    """Each of the two matchings gives one side its favourites."""
    scores = {a: {c: 1, d: 0}, b: {c: 0, d: 1}, c: {a: 0, b: 1}, d: {a: 1, b: 0}}
    return {"side": [a, b], "scores": scores}


@pytest.mark.parametrize("names", NAMES, ids=str)
def test_the_agent_listed_first_wins_a_tie_for_an_item(names):
    assert list(run(names, rooms(*names)).drawn_names.values()) == ["north", "east", "south", "west"]


@pytest.mark.parametrize("names", [*NAMES, ["a", "b", "d", "c"], ["b", "a", "c", "d"]], ids=str)
def test_the_partners_listed_first_are_paired_in_a_tie(names):
    a, b, c, d = names
    assert run(names, pairs(*names)).drawn_names == {a: c, b: d, c: a, d: b}


def test_a_stated_order_decides_and_must_have_every_agent():
    names = NAMES[2]
    assert run(names, rooms(*names), agent_order=names[::-1]).drawn_names["b b"] == "north"
    with pytest.raises(vicinal.ScenarioError, match=r"mechanism\.agent_order: .* each of the agents"):
        run(names, rooms(*names), agent_order=names[1:])


def test_a_stored_run_keeps_its_order(tmp_path):
    names = NAMES[1]
    result = run(names, rooms(*names), out=tmp_path / "run")
    assert main(["check", result.run_dir]) == 0
    stored = Path(result.run_dir) / "resolved.json"
    assert vicinal.run(stored, lockstep=True, out=False).drawn_names["d"] == "north"

    sections = json.loads(stored.read_text())
    del sections["mechanism"]["agent_order"]  # as up to version 0.21
    (tmp_path / "resolved.json").write_text(json.dumps(sections))
    assert vicinal.run(tmp_path / "resolved.json", lockstep=True, out=False).drawn_names["c"] == "north"


def test_the_order_does_not_move_the_draw_among_identical_agents():
    names = NAMES[1]
    environment = {"items": 4, "scores": {name: [7, 4, 2, 0] for name in names}}
    by_id = run(names, environment, rounds=5, agent_order=sorted(names))
    assert run(names, environment, rounds=5).drawn == by_id.drawn


def test_the_solver_takes_the_first_optimal_assignment_in_any_order():
    rng = np.random.default_rng(0)
    for _ in range(50):
        weights, rows, columns = rng.integers(0, 2, (4, 4)), rng.permutation(4), rng.permutation(4)
        first = max(itertools.permutations(columns), key=lambda chosen: weights[rows, chosen].sum())
        assert tuple(solve_assignment(weights, precedence=(rows, columns)).column[rows]) == first
