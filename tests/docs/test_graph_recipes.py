"""Compare the recipes for a leader and for random peers with known results."""

import math

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.docs.test_averaging_examples import read_definitions


def run_recipe(function, graph, **options):
    protocol = read_definitions("recipes.md", f"def {function}")[function]

    def delegate(config):  # the page's function belongs to no module
        return (yield from protocol(config))

    return vicinal.run(graph, delegate, lockstep=True, **options).values


@pytest.mark.parametrize("rounds", [5, 60])
def test_followers_approach_the_leaders_value_as_a_binomial_tail(rounds):
    platoon = nx.DiGraph([(0, 1), (1, 2), (2, 3)])
    values = run_recipe("follow", platoon, private={0: 1.0, 1: 0.0, 2: 0.0, 3: 0.0}, rules={"rounds": rounds})
    for car in platoon:
        # Its value is the chance that a walk, which moves up with probability 1/2, has reached the leader.
        reached = sum(math.comb(rounds, moves) for moves in range(car, rounds + 1)) / 2**rounds
        assert values[car] == pytest.approx(reached, abs=1e-15)


@pytest.mark.extended(but=["16"])
@pytest.mark.parametrize("agents", [16, 128])
def test_a_pushed_rumour_takes_about_log2_n_plus_ln_n_rounds(agents):
    scenario = {"topology": {"generator": "complete", "agents": agents}}
    last_rounds = []
    for seed in range(10):
        learned_in = sorted(run_recipe("rumour", scenario, seed=seed).values())
        assert all(count <= 2**round_ for count, round_ in enumerate(learned_in, 1))  # it at most doubles
        last_rounds.append(learned_in[-1])
    # The formula omits a constant of about one round. Runs deviate by 1.3 rounds, so the mean of ten by 0.4.
    assert np.mean(last_rounds) == pytest.approx(math.log2(agents) + math.log(agents) + 1, abs=1.2)
