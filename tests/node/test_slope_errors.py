"""Test how much of a slope the check ``slopes`` takes to be hidden by the noise of a fit."""

import pytest

import vicinal


def test_the_values_confirm_a_slope_whose_fit_overrates_its_error():
    """The fit of s^3.9 from 0 to 1 takes the power's tail for noise, which is large beside the slope at 0.1.

    Two equal sellers each supply s where the price is C'(s) (1 + s). The buyer values d at w d, and buys
    d = 2 s where the price is w (1 - d / 2). So w = C'(s) (1 + s) / (1 - s) gives s = 0.1.
    """
    worth = 0.361 * 3.9 * 0.1**2.9 * 1.1 / 0.9
    seller = {"cost": lambda s: 0.361 * s**3.9}
    players = {"buyer": lambda d: worth * d, "a": seller, "b": seller}
    hub = {"topology": {"links": "hub"}}
    result = vicinal.run(hub, "proportional", utilities=players, lockstep=True, out=False)
    assert result.allocation["a"][0] == pytest.approx(0.1, abs=1e-6)
    assert result.passed
