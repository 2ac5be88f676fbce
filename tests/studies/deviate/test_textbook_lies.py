"""Test the search for false inputs on mechanisms whose best lie is known."""

import math

import networkx as nx
import pytest

import vicinal
from tests.studies.deviate import textbook

BIDS = [2.0, 3.0, 4.0, 6.0, 10.0]
# The last matched pair is (7, 5.5). Its buyer has the least at stake of all buyers who trade.
ORDERS = [{"side": "buy", "price": x} for x in (12.0, 11.0, 10.0, 7.0, 3.0)]
ORDERS += [{"side": "sell", "price": x} for x in (1.0, 2.0, 3.5, 5.5, 9.0)]


def kelly_gain(value, others):
    """Return the gain at the bid b that maximises value * log(b / (b + others)) - b."""
    best = (math.sqrt(others**2 + 4 * value * others) - others) / 2
    return value * math.log(best / (best + others) * (value + others) / value) + value - best


# The mechanism, the true inputs, and the supremum of any one agent's gain.
CASES = {
    "first price": (textbook.FirstPrice, BIDS, 10 - 6),
    "first price, close": (textbook.FirstPrice, [20.0, 99.0, 100.0], 1),
    "first price, reserve": ({"name": textbook.FirstPrice, "reserve": 9.0}, BIDS, 10 - 9),
    "first price, many": (textbook.FirstPrice, [*(k / 3 for k in range(1, 14)), 9.0], 9 - 13 / 3),
    # The runner-up outbids the winner, and pays the third bid.
    "third price": (textbook.ThirdPrice, [1.0, 1.5, 2.0, 4.0, 6.0, 30.0], 6 - 4),
    "all pay": (textbook.AllPay, BIDS, 6),  # the runner-up bids nothing
    # The winner takes the second slot: 180 (10 - 2) instead of 200 (10 - 9).
    "generalised second price": (textbook.GeneralisedSecondPrice, [1.0, 2.0, 9.0, 10.0], 1440 - 200),
    "Kelly": (textbook.Kelly, BIDS, kelly_gain(10, 15)),
    "cost sharing": (textbook.ProportionalCostSharing, [3.0, 5.0, 8.0], 12 * 5 / 16 - 1),
    "mean vote": (textbook.MeanVote, [1.0, 2.0, 3.0, 10.0], 10 - 4),
    "double auction": (textbook.DoubleAuction, ORDERS, (7 - 5.5) / 2),
    # Demand reduction: one unit for nothing, instead of two at the price 5.
    "uniform price": (textbook.UniformPrice, [[10.0, 8.0], [5.0, 0.0]], 10 - (18 - 2 * 5)),
    "second price": (textbook.SecondPrice, BIDS, 0),
    "posted price": (textbook.PostedPrice, BIDS, 0),
    "pivotal": (textbook.Pivotal, [3.0, 5.0, 8.0], 0),
    "median vote": (textbook.MedianVote, BIDS, 0),
    "trade reduction": ({"name": textbook.DoubleAuction, "reduced": True}, ORDERS[2:-1], 0),
}


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(("mechanism", "inputs", "gain"), CASES.values(), ids=CASES)
def test_the_search_finds_nine_tenths_of_the_best_gain_and_none_if_truth_is_dominant(mechanism, inputs, gain):
    graph, private = nx.star_graph(len(inputs) - 1), dict(enumerate(inputs))
    best, *others = vicinal.search_false_inputs(graph, mechanism, private=private)
    assert best.pays == bool(gain)
    assert 0.9 * gain <= best.gain <= gain + 1e-9
    assert all(one.usable_runs for one in (best, *others))


@pytest.mark.extended(but=["mean-places1"])
@pytest.mark.parametrize(
    "places", [(-3.0, 0.5, 11.0), (1.0, 4.5, 15.0), (-11.0, -0.5, 3.0), (-3.0, 0.0, 11.0)]
)
@pytest.mark.parametrize("rule", ["mean", "midrange", "median"])
def test_the_middle_agent_moves_a_facility_to_itself_with_a_report_of_the_other_sign(rule, places):
    low, own, high = places
    cost = abs(own - {"mean": sum(places) / 3, "midrange": (low + high) / 2, "median": own}[rule])
    problem = {"rules": {"rule": rule}, "private": dict(enumerate(places))}
    (found,) = vicinal.search_false_inputs(nx.path_graph(3), textbook.Facility, agents=[1], **problem)
    assert 0.9 * cost <= found.gain <= cost + 1e-9
