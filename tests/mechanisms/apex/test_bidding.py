"""Test the building blocks of the APEX mechanism: utilities in fixed-point arithmetic, running hashes,
bidding rules and the token budget.
"""

import math
import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from vicinal.mechanisms.apex._protocol import voting_lottery
from vicinal.mechanisms.apex._protocol.bidding import (
    BIDDING_RULES,
    BidContext,
    Bidder,
    BiddingParameters,
    TokenBudget,
    create_bidder,
)
from vicinal.mechanisms.apex._protocol.fixed_point import (
    UNIT,
    extend_running_hash,
    normalise_scores,
    shared_random_number,
    start_running_hash,
)

TERMS = BiddingParameters(rounds=50, budget=1.0, cap=50.0, start=1.0, eta=None, half=50.0, power=0.5)


def test_utilities_are_scaled_from_zero_to_one_and_constant_rows_are_zero():
    assert normalise_scores([3.0, 1.0, 2.0]) == (UNIT, 0, UNIT // 2)
    assert normalise_scores([7.0, 7.0]) == normalise_scores([0.0, 0.0]) == (0, 0)
    assert normalise_scores([-1.7e308, 1.7e308]) == (0, UNIT)


def test_checksum_distinguishes_rules_rounds_and_sums():
    first = extend_running_hash(start_running_hash("a"), 0, (1, 23))
    others = [
        extend_running_hash(start_running_hash("b"), 0, (1, 23)),
        extend_running_hash(start_running_hash("a"), 1, (1, 23)),
    ]
    assert first not in [*others, extend_running_hash(start_running_hash("a"), 0, (12, 3))]
    assert 0.0 <= shared_random_number(first, 0) < 1.0
    assert shared_random_number(first, 0) != shared_random_number(first, 1)


@pytest.mark.extended("tries many random examples")
@given(
    st.sampled_from(sorted(BIDDING_RULES)),
    st.integers(1, 12),
    st.integers(0, 2**32),
    st.sampled_from((0.3, 1.0, 20.0)),
)
def test_no_rule_overdraws_whatever_it_is_charged(rule, lag, seed, beta):
    """Test that no bidding rule exceeds the token budget, even if most bids incur their maximum charge."""
    rng = random.Random(seed)
    terms = BiddingParameters(
        200, 1.0, 50.0, rng.choice((1e-3, 1.0, 50.0)), rng.choice((None, 30.0)), 50.0, 0.5, lag
    )
    purse = TokenBudget(
        terms,
        create_bidder(rule),
        lambda b: voting_lottery.charge_upper_bound(b, beta),
        lambda c: voting_lottery.largest_safe_bid(c, beta),
    )
    for t in range(terms.rounds):
        purse.next_bid()
        if (done := t + 1 - terms.feedback_delay(t + 1)) >= len(purse.charges):
            most = voting_lottery.charge_upper_bound(purse.bids[done] / UNIT, beta)
            purse.record_charge(most * rng.choice((0.0, 1.0, 1.0, 1.0)), 0.5)
    for bid in purse.bids[len(purse.charges) :]:
        purse.record_charge(voting_lottery.charge_upper_bound(bid / UNIT, beta), 0.5)
    assert purse.spent <= terms.rounds * terms.budget * (1 + 1e-9)


@pytest.mark.parametrize("name", BIDDING_RULES)
def test_every_rule_bids_more_after_a_cheap_round_and_less_after_a_costly_one(name):
    def after(charge):
        return create_bidder(name).next(BidContext(2.0, charge, 0.5, 1, 0.1, 1.0, 1.0))

    assert after(0.5) > 2.0 > after(1.5)
    assert after(1.0) == pytest.approx(2.0)


def test_custom_rule_must_be_a_bidder():
    assert (
        type(create_bidder("vicinal.mechanisms.apex._protocol.bidding:AdditiveBidder")).__name__
        == "AdditiveBidder"
    )
    with pytest.raises(ValueError, match="expected a class derived from"):
        create_bidder("math:sqrt")
    with pytest.raises(ValueError, match="expected add, mult, rem, dual, root, pace, hold, steady or module"):
        create_bidder("ad")

    class Mad(Bidder):
        def next(self, seen):
            return math.nan

    purse = TokenBudget(TERMS, Mad(), lambda b: b, lambda c: c)
    purse.next_bid()
    purse.record_charge(0.0, 0.0)
    with pytest.raises(ValueError, match="round 1: the rule bids nan; expected a number"):
        purse.next_bid()
