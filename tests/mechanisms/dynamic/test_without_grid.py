"""Test games that are too large for a grid of beliefs."""

import itertools

import numpy as np
import pytest

import vicinal
from vicinal.errors import UserError
from vicinal.mechanisms.dynamic._protocol.histories import path_following
from vicinal.mechanisms.dynamic._protocol.solver import cached_solver
from vicinal.topologies import ScenarioError
from vicinal.topologies._python_api.from_python import scenario_from_arguments


def first_price_auction(size):
    """Return the rewards by player, both values (from 1) and both bids (from 0). A tie is split."""
    rewards = np.zeros((2, *[size] * 4))
    for x, y, a, b in itertools.product(range(size), repeat=4):
        share = (np.sign(a - b) + 1) / 2
        rewards[:, x, y, a, b] = share * (x + 1 - a), (1 - share) * (y + 1 - b)
    return rewards


def load(rewards, *overrides):
    types, actions = rewards.shape[2:4]
    common = {
        "types": [f"t{k}" for k in range(types)],
        "actions": [f"a{k}" for k in range(actions)],
        "prior": [1 / types] * types,
    }
    players = {i: {**common, "rewards": own.tolist()} for i, own in zip("ab", rewards, strict=True)}
    environment = {"kind": "typed-game", "stages": 1, "players": players}
    sections = {"topology": {"edges": [["a", "b"]]}, "environment": environment}
    return scenario_from_arguments(sections, agent="dynamic-game", overrides=overrides)


@pytest.mark.parametrize(
    "rewards",
    [
        first_price_auction(3),
        np.random.default_rng(0).random((2, 1, 1, 10, 10)),
        np.random.default_rng(0).random((2, 14, 14, 2, 2)),
    ],
    ids=["auction", "matrix", "many types"],
)
def test_no_type_has_a_better_action(rewards):
    loaded = load(rewards)
    assert vicinal.run(loaded, lockstep=True, plot=False).passed
    types, actions = rewards.shape[2:4]
    (table,) = cached_solver(loaded.rules, "ab").solve_policy().tables
    first, second = table.theta.reshape(2, types, actions)
    for own, payoffs in [
        (first, np.einsum("xyab,yb->xa", rewards[0], second) / types),
        (second, np.einsum("xyab,xa->yb", rewards[1], first) / types),
    ]:
        regrets = payoffs.max(axis=1) - (own * payoffs).sum(axis=1)
        assert regrets.max() <= loaded.rules["tolerance"] * np.abs(rewards).max()


@pytest.mark.parametrize(
    ("size", "override", "reason"),
    [
        (13, "seed=0", "a step would take"),
        (3, "environment.stages=4", "its 4 stages"),
        (3, "environment.endless=true", "it is endless"),
        (3, "mechanism.refine=0", "mechanism.refine is 0"),
    ],
)
def test_a_refusal_says_why_the_grid_is_needed(size, override, reason):
    with pytest.raises(ScenarioError, match=f"support patterns.*because {reason}"):
        load(first_price_auction(size), override)


def test_a_search_that_fails_refuses_the_run(monkeypatch):
    monkeypatch.setattr(path_following, "MAX_STEPS", 2)
    with pytest.raises(UserError, match=r"no equilibrium was found within mechanism\.tolerance"):
        vicinal.run(load(first_price_auction(4)), lockstep=True, plot=False)
