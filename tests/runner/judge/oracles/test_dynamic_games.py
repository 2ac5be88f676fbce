"""The numbers of a dynamic game, worked out by hand.

In each of two stages, a player earns its stake if its action equals its type, and again if the other plays
action 1. The stakes are 8 and 6, both types are 1, and the discount is 0.9. So actions reveal types.
"""

import numpy as np
import pytest

from tests.runner.judge.altered_runs import play_whole
from tests.runner.judge.oracles.comparing import AGENTS, assert_check_numbers, assert_numbers


def test_the_equilibrium():
    assert_numbers(
        play_whole("dynamic-game").judge(),
        payoffs={"a1": 16 * 1.9, "a4": 12 * 1.9},
        welfare=28 * 1.9,
        truth={"a1": 0.0, "a4": 0.0},
        scale=16.0,
        **dict.fromkeys(("learned", "gain", "residual", "bellman", "astray", "wrong", "drift"), 0.0),
    )


@pytest.mark.parametrize(
    ("actions", "astray", "first", "second"),
    [
        (((1, 1), (0, 1)), 1, 16 + 0.9 * 8, 12 + 0.9 * 6),
        (((0, 0), (1, 0)), 2, 0.9 * 8, 0.9 * 6),
    ],
)
def test_actions_that_were_not_prescribed(actions, astray, first, second):
    result = play_whole("dynamic-game").with_fields(AGENTS, actions=actions).judge()
    assert_numbers(
        result,
        payoffs={"a1": first, "a4": second},
        actions_of=dict(zip(("a1", "a4"), np.transpose(actions).tolist(), strict=True)),
    )
    assert_check_numbers(
        result, {"prescriptions": astray, "welfare": first + second, "optimal welfare": 28 * 1.9}
    )


@pytest.mark.parametrize("stage", range(3))
@pytest.mark.parametrize("errors", [(0.1, -0.3), (0.3, -0.1)])
def test_a_wrong_belief_in_any_stage(stage, errors):
    beliefs = np.array([[[0.5, 0.5]] * 2, [[0.0, 1.0]] * 2, [[0.0, 1.0]] * 2])
    beliefs[stage, 1] += errors
    result = play_whole("dynamic-game").with_fields(AGENTS, beliefs=beliefs.tolist()).judge()
    assert_numbers(result, believed={"a1": 0.0, "a4": beliefs[2, 1, 0]})
    assert_check_numbers(result, {"beliefs": 0.3, "belief error": 0.3 if stage == 2 else 0.0})


def test_another_table_fails_the_equilibrium():
    assert "equilibrium" in play_whole("dynamic-game").with_fields(AGENTS, table="0" * 16).list_failures()
