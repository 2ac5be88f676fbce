"""Test lower and upper bounds (floors and ceilings) on the agents' shares of private goods, and the notice
that a run gives if a share is negative.
"""

import json

import numpy as np
import pytest

from tests.mechanisms.goods import bounded_trees
from vicinal import run
from vicinal.errors import UserError
from vicinal.interface.errors import ScenarioError
from vicinal.mechanisms.goods._evaluation.checking import convex_planner
from vicinal.mechanisms.goods._evaluation.optimum import PrivateGoodsProblem
from vicinal.node.utilities import build
from vicinal.topologies import load_scenario

AGENTS = ("a0", "a1", "a2", "a3")
# Agent a0 values the good little, so without a floor its optimal share is -5.
GRAPH = "topology={nodes=['a0', 'a1', 'a2', 'a3'], edges=[['a0', 'a1'], ['a1', 'a2'], ['a2', 'a3']]}"
UTILITIES = ", ".join(f"a{k}={{theta=-0.5, sigma={sigma}}}" for k, sigma in enumerate((2, 10, 10, 10)))
FOUR = (GRAPH, f"utilities={{family='quadratic', agents={{{UTILITIES}}}}}", "record.every=0")


def four(environment="", mechanism="summary"):
    return (*FOUR, f"environment={{capacities=[4.0]{environment}}}", f"mechanism={{name='{mechanism}'}}")


def law(result, name):
    return next((law for law in result.checks if law.name == name), None)


@pytest.mark.parametrize("mechanism", ["private-goods", "summary"])
def test_a_negative_share_that_is_allowed_is_named(mechanism):
    found = run("ring-12", overrides=four(", floor='none'", mechanism), lockstep=True, plot=False)
    assert found.passed
    assert found.allocation["a0"][0] == pytest.approx(-5.0, abs=1e-5)
    said = law(found, "negative share")
    assert said.value == "-5"
    assert said.reason == "of a0; see environment.floor"


@pytest.mark.parametrize("mechanism", ["private-goods", "summary"])
def test_with_a_floor_shares_are_those_of_the_constrained_planner(mechanism):
    found = run("ring-12", overrides=four(", floor=0.0", mechanism), lockstep=True, plot=False)
    assert found.passed
    shares = [found.allocation[i][0] for i in AGENTS]
    assert shares == pytest.approx([0.0, 4 / 3, 4 / 3, 4 / 3], abs=1e-6)
    assert found.optimal_allocation["a1"][0] == pytest.approx(4 / 3, rel=1e-14)
    assert law(found, "negative share") is None
    assert law(found, "bounds").verdict == "pass"
    assert "price search" in law(found, "contraction").reason


def test_a_battery_has_bounds_of_its_own_and_the_others_keep_theirs():
    bounds = ", floor=0.0, floors={a0=-2.0}, ceilings={a1=1.5}"
    found = run("ring-12", overrides=four(bounds), lockstep=True, plot=False)
    assert found.passed
    shares = [found.allocation[i][0] for i in AGENTS]
    assert shares == pytest.approx([-2.0, 1.5, 2.25, 2.25], abs=1e-6)
    assert law(found, "negative share") is None


@pytest.mark.extended(but=["4-summary"])
@pytest.mark.parametrize("mechanism", bounded_trees.PROTOCOLS)
@pytest.mark.parametrize("seed", [1, 4])
def test_random_trees_come_to_the_constrained_optimum(seed, mechanism):
    rounds, off, free = bounded_trees.play(seed, mechanism)
    assert rounds < bounded_trees.MAX_ROUNDS
    assert off < 1e-6
    assert free >= 1


@pytest.mark.parametrize("seed", range(4))
def test_the_constrained_optimum_is_that_of_a_convex_program(seed):
    pytest.importorskip("cvxpy", reason="the convex program of `vicinal check`")
    rng = np.random.default_rng(seed)
    specs = {
        f"a{i}": {
            "family": "quadratic",
            "theta": rng.uniform(-5.0, -0.1, 2).tolist(),
            "sigma": rng.uniform(1.0, 20.0, 2).tolist(),
            "floor": [0.0, -0.5],
            **({"ceiling": [1.2, 1.5]} if i % 2 else {}),
        }
        for i in range(7)
    }
    utilities, capacities = {i: build(spec) for i, spec in specs.items()}, np.array([4.0, 3.0])
    theirs, own = (
        convex_planner.solve_private_goods(specs, capacities),
        PrivateGoodsProblem(capacities, utilities).optimum(),
    )
    assert max(float(np.abs(theirs[i] - x).max()) for i, x in own.allocation.items()) < 1e-6
    assert sum(own.allocation.values()) == pytest.approx(capacities, rel=1e-13)


def test_a_resolved_scenario_with_bounds_loads_again(tmp_path):
    once = load_scenario("ring-12", four(", floor=0.0, ceilings={a1=1.5}"))
    path = tmp_path / "resolved.json"
    path.write_text(json.dumps(once.resolved()))
    again = load_scenario(path)
    assert again.hash == once.hash
    assert again.private == once.private
    assert once.private["a1"]["ceiling"] == [1.5]


@pytest.mark.parametrize(
    ("bounds", "words"),
    [
        (", floor=1.5", "environment.floor: all floors of good 0 add up to 6"),
        (", ceiling=0.5", "environment.ceiling: all ceilings of good 0 add up to 2"),
        (", floors={a9=0.0}", "environment.floors.a9: no such agent"),
        (", floor=[0.0, 0.0]", "environment.floor: got 2 numbers"),
        (", floor=0.0, ceilings={a1=-1.0}", "the floor [0.0] is not below the ceiling [-1.0]"),
    ],
)
def test_infeasible_bounds_are_refused(bounds, words):
    with pytest.raises(ScenarioError) as seen:
        load_scenario("ring-12", four(bounds))
    assert words in str(seen.value)


def test_bounds_are_refused_where_nothing_is_proved():
    with pytest.raises(ScenarioError, match=r'learning\.dynamics: got "fictitious" .*; expected "cournot"'):
        load_scenario("ring-12", [*four(", floor=0.0"), "learning.dynamics=fictitious"])
    # With every agent at a bound, the price is not unique and best response may never converge.
    everybody = ", floor=0.0, floors={a0=-5.0}, ceilings={a1=3.0, a2=3.0, a3=3.0}"
    with pytest.raises(UserError, match="every share of good 0 is at its floor or ceiling"):
        run(
            "ring-12",
            overrides=[*four(everybody), "mechanism.solver=best-response"],
            lockstep=True,
            plot=False,
        )
