"""Test the building blocks of the APEX mechanism: utilities in fixed-point arithmetic, running hashes,
bidding rules and the token budget.
"""

import math
import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from vicinal.mechanisms.apex import ballot
from vicinal.mechanisms.apex.bidding import RULES, BidContext, Bidder, BiddingRules, TokenBudget, bidder
from vicinal.mechanisms.apex.units import UNIT, beginning, chance, following, normalised

TERMS = BiddingRules(rounds=50, budget=1.0, cap=50.0, start=1.0, eta=None, half=50.0, power=0.5)


def test_utilities_run_from_nothing_to_one_and_a_constant_row_has_none():
    assert normalised([3.0, 1.0, 2.0]) == (UNIT, 0, UNIT // 2)
    assert normalised([7.0, 7.0]) == normalised([0.0, 0.0]) == (0, 0)
    assert normalised([-1.7e308, 1.7e308]) == (0, UNIT)


def test_a_mark_tells_rules_rounds_and_sums_apart():
    first = following(beginning("a"), 0, (1, 23))
    others = [following(beginning("b"), 0, (1, 23)), following(beginning("a"), 1, (1, 23))]
    assert first not in [*others, following(beginning("a"), 0, (12, 3))]
    assert 0.0 <= chance(first, 0) < 1.0
    assert chance(first, 0) != chance(first, 1)


@given(
    st.sampled_from(sorted(RULES)),
    st.integers(1, 12),
    st.integers(0, 2**32),
    st.sampled_from((0.3, 1.0, 20.0)),
)
def test_no_rule_overdraws_whatever_it_is_charged(rule, lag, seed, beta):
    """Test that no bidding rule exceeds the token budget, even if most bids incur their maximum charge."""
    rng = random.Random(seed)
    terms = BiddingRules(
        200, 1.0, 50.0, rng.choice((1e-3, 1.0, 50.0)), rng.choice((None, 30.0)), 50.0, 0.5, lag
    )
    purse = TokenBudget(
        terms, bidder(rule), lambda b: ballot.ceiling(b, beta), lambda c: ballot.highest(c, beta)
    )
    for t in range(terms.rounds):
        purse.next_bid()
        if (done := t + 1 - terms.feedback_delay(t + 1)) >= len(purse.charges):
            most = ballot.ceiling(purse.bids[done] / UNIT, beta)
            purse.record_charge(most * rng.choice((0.0, 1.0, 1.0, 1.0)), 0.5)
    for bid in purse.bids[len(purse.charges) :]:
        purse.record_charge(ballot.ceiling(bid / UNIT, beta), 0.5)
    assert purse.spent <= terms.rounds * terms.budget * (1 + 1e-9)


@pytest.mark.parametrize("name", RULES)
def test_every_rule_bids_more_after_a_cheap_round_and_less_after_a_dear_one(name):
    def after(charge):
        return bidder(name).next(BidContext(2.0, charge, 0.5, 1, 0.1, 1.0, 1.0))

    assert after(0.5) > 2.0 > after(1.5)
    assert after(1.0) == pytest.approx(2.0)


def test_a_rule_of_ones_own_is_a_bidder_or_refused():
    assert type(bidder("vicinal.mechanisms.apex.bidding:Add")).__name__ == "Add"
    with pytest.raises(ValueError, match="expected a class derived from"):
        bidder("math:sqrt")
    with pytest.raises(ValueError, match="expected add, mult, rem, dual, root, pace, hold or module:Class"):
        bidder("ad")

    class Mad(Bidder):
        def next(self, seen):
            return math.nan

    purse = TokenBudget(TERMS, Mad(), lambda b: b, lambda c: c)
    purse.next_bid()
    purse.record_charge(0.0, 0.0)
    with pytest.raises(ValueError, match="round 1: the rule bids nan; expected a number"):
        purse.next_bid()
