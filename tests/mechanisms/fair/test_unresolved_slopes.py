"""The judge of ``FairSharing`` does not take the rounding of a user's functions for a slope."""

import math

import pytest

import vicinal
from vicinal.mechanisms import FairSharing
from vicinal.mechanisms.fair import custom_sharing


class Endowed(FairSharing):
    def value(self, x, theta):
        return 10.0 + theta * x


def share(mechanism=FairSharing, **rules):
    rules |= {"types": {"a": [1, 2], "b": [1]}, "valuation": "linear", "capacity": 1}
    problem = {"private": {"a": 2, "b": 1}, "rules": rules}
    return vicinal.run([("a", "b")], mechanism, **problem, lockstep=True, out=False, plot=False)


@pytest.mark.parametrize(
    ("mechanism", "rules"),
    [
        (FairSharing, {"f": lambda v: math.exp(v)}),
        (FairSharing, {"f": lambda v: math.exp(v) - 1}),
        (Endowed, {}),
    ],
)
def test_nothing_is_a_right_share_if_fairness_outweighs_the_first_unit(mechanism, rules):
    result = share(mechanism, eps=2.0, **rules)  # eps f'(v) is above 1 from the start
    assert result.passed, result.verdict
    assert result.allocation == {"a": [0.0], "b": [0.0]}


def test_nothing_is_a_wrong_share_if_the_first_unit_is_worth_having(monkeypatch):
    monkeypatch.setattr(custom_sharing, "market_clearing_demands", lambda demands, *_: [0.0] * len(demands))
    assert "no price supports the shares 0" in share(eps=0.1, f=lambda v: math.exp(v)).verdict
