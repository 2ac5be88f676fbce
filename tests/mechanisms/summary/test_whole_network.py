"""Test that the summary mechanism's vectorised code for initialising agents and checking results is
bit-identical in its output to the per-agent code.
"""

import random
from dataclasses import replace

import networkx as nx
import numpy as np
import pytest

from tests.mechanisms.test_vectorised import body_of, one_by_one
from vicinal.interface.registry import block_of
from vicinal.mechanisms.goods._evaluation.judge import build_welfare_problem
from vicinal.mechanisms.goods._evaluation.quadratic_optimum import QuadraticProblem
from vicinal.mechanisms.summary._protocol.whole_network import start_whole_network
from vicinal.node.protocol import lockstep
from vicinal.topologies import load_scenario
from vicinal.topologies._python_api import from_python


def draw_scenario(seed):
    """Draw a connected graph with shuffled ids, and utilities whose curvatures span many magnitudes."""
    rng = random.Random(seed)
    ids = [f"a{k:02d}" for k in rng.sample(range(99), rng.choice([2, 3, 6, 11, 20]))]
    reach, goods, span = rng.choice([1, 3, 20]), rng.choice([1, 1, 3]), rng.choice([0, 1, 6])
    graph = nx.Graph((i, rng.choice(ids[:k][-reach:])) for k, i in enumerate(ids) if k)
    graph.add_edges_from(rng.sample(ids, 2) for _ in range(rng.choice([0, 2, 20])))
    utilities = {
        i: {
            "theta": [-(10 ** rng.uniform(-span, span)) for _ in range(goods)],
            "sigma": [rng.uniform(-5, 20) for _ in range(goods)],
        }
        for i in ids
    }
    private = {"capacities": [rng.choice([0.0, 7.0, 1e6]) for _ in range(goods)]}
    environment = rng.choice([private, {"kind": "public-goods", "features": goods}])
    overrides = ["stopping.max_rounds=60"]
    if span < 6 and rng.random() < 0.5:
        overrides += [
            "environment.eta=30.0",
            "stopping.scale=2.0",
            "mechanism.parameters=eta",
        ]
    return from_python.scenario_from_arguments(
        graph, utilities=utilities, environment=environment, agent="summary", overrides=overrides
    )


@pytest.mark.extended(but=["8"])
@pytest.mark.parametrize("seed", range(25))
def test_rounds_messages_records_and_results_equal_those_of_single_agents(seed):
    parts, expected, got = draw_scenario(seed).parts("run"), [], []
    ids = sorted(parts)

    def describe(says, name):
        for say in says.values():
            if say.kind == "tree":
                yield name(say.body[0]), say.body[1], name(say.body[2]), say.record
            else:
                yield repr((say.kind, say.kind == "roles" or body_of(say), say.record))

    alone = one_by_one(parts, lambda _, says: expected.append(list(describe(says, str))))
    block = start_whole_network(parts)
    together = lockstep.run_block(
        block, lambda _, spoken: got.append(list(describe(spoken.says, ids.__getitem__)))
    )
    assert got == expected
    assert repr(together) == repr(alone)


@pytest.mark.parametrize("seed", range(10))
def test_the_optimum_equals_that_of_the_general_solver(seed):
    game = draw_scenario(seed).game()
    with np.printoptions(floatmode="unique"):
        expected = repr(build_welfare_problem(game.rules, game.private).optimum())
        assert repr(QuadraticProblem.build(game.rules, game.private).optimum()) == expected


def test_an_invalid_curvature_is_still_reported_with_its_agent():
    configs = load_scenario("summary-tree-31").parts("run")
    configs["a07"] = replace(configs["a07"], private={**configs["a07"].private, "theta": [-99.0]})
    with pytest.raises(ValueError, match=r"agent a07: -v'' in \[198, 198\]"):
        next(block_of(configs))
