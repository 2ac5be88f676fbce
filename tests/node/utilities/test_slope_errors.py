"""Test that the noise of a fitted slope neither fails a right run nor refuses a smooth function."""

import math

import pytest

import vicinal


def test_the_values_confirm_a_slope_whose_fit_overrates_its_error():
    """The fit of s^3.9 from 0 to 1 takes the power's tail for noise, which is large beside the slope at 0.1.

    Two equal sellers each supply s where the price is C'(s) (1 + s). The buyer values d at w d, and buys
    d = 2 s where the price is w (1 - d / 2). So w = C'(s) (1 + s) / (1 - s) gives s = 0.1.
    """
    worth = 0.361 * 3.9 * 0.1**2.9 * 1.1 / 0.9
    seller = {"capacity": 1.0, "cost": lambda s: 0.361 * s**3.9}
    players = {"buyer": lambda d: worth * d, "a": seller, "b": seller}
    hub = {"topology": {"links": "hub"}}
    result = vicinal.run(hub, "proportional", utilities=players, lockstep=True, out=False)
    assert result.allocation["a"][0] == pytest.approx(0.1, abs=1e-6)
    assert result.passed


def test_two_formulas_that_join_smoothly_next_to_the_end_of_a_piece_have_no_kink():
    """The fit divides the range at 2. Agent 1 has the slope 0.999 / 4, and agent 0 has it at 2 / 0.999."""
    joint = 2.001

    def joined(x):
        return x / joint - (x / joint) ** 2 / 4 if x < joint else 0.75 + 0.5 * math.log(x / joint)

    utilities = {0: joined, 1: lambda x: 0.999 * x / 4}
    result = vicinal.run(
        [(0, 1)], "private-goods", utilities=utilities, capacities=[4], lockstep=True, out=False
    )
    assert result.allocation[0][0] == pytest.approx(2 / 0.999, abs=1e-5)
    assert result.passed
