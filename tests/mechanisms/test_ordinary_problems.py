"""Test textbook problems with corners: a flow that is priced out, free supply, and demand with a peak."""

from math import log1p

import networkx as nx
import numpy as np
import pytest

import vicinal

pytestmark = pytest.mark.extended("each case is a whole run")
PLANT = {"cost": lambda s: s * s / 2, "capacity": 10}
MARKET = {"name": "proportional-gossip", "sums": "tree"}


def run(utilities, **arguments):
    graph = nx.path_graph(len(utilities))
    return vicinal.run(
        graph, utilities=dict(enumerate(utilities)), **{"lockstep": True, "plot": False} | arguments
    )


@pytest.mark.parametrize("rule", ["fast", "newton", "proved"])
def test_a_tax_may_rest_on_another_price_than_the_planners(rule):
    mechanism = {"name": "unicast", "balance": "weak", "prices": rule}
    result = run([{"w": 10}, {"w": 1}], capacities=[3], agent=mechanism)
    assert (result.passed, result.notices) == (True, [])
    assert result.link_prices["good-0"] == pytest.approx(2.5)  # the slope of 10 log(1 + x) at 3
    assert result.quoted_prices["good-0"] == pytest.approx(result.taxes[0] / 3, rel=1e-4)
    assert result.quoted_prices["good-0"] < 2.4


def test_a_cost_of_zero_gives_what_a_line_without_a_slope_gives():
    others = [lambda d: 10 * log1p(d), lambda d: 8 * log1p(d), PLANT, PLANT]
    function, line = (
        run([*others, {"cost": cost, "capacity": 1}], agent=MARKET)
        for cost in (lambda s: 0, {"form": "linear", "slope": 0})
    )
    assert function.passed
    assert function.taxes == pytest.approx(line.taxes, rel=1e-5)


def test_a_valuation_is_constant_beyond_its_peak():
    falling = [lambda d, w=w: w * d - d * d / 2 for w in (10, 8)]
    flat = [lambda d, w=w: w * d - d * d / 2 if d < w else w * w / 2 for w in (10, 8)]
    result, reference = (run([*buyers, PLANT, PLANT], agent=MARKET) for buyers in (falling, flat))
    assert result.passed
    assert result.taxes == pytest.approx(reference.taxes, rel=1e-5)
    with pytest.raises(vicinal.ScenarioError, match="falls"):
        run([lambda d: 500 - d - d * d, falling[0], PLANT, PLANT], agent=MARKET)


@pytest.mark.processes
def test_the_coefficients_of_a_utility_get_no_notice_on_shared_state():
    result = run([np.poly1d([-0.5, w, 0]) for w in (10, 8)], capacities=[6], lockstep=False)
    assert result.allocation[0] == pytest.approx([4], rel=1e-5)  # 10 - 4 = 8 - 2
    assert not result.notices


def test_a_constraint_that_one_agent_fills_has_its_whole_multiplier():
    links = {
        "flour": {"capacity": 12, "coefficients": {0: 1, 1: 2, 2: 1}},
        "oven": {"capacity": 12, "coefficients": {2: 4}},
    }
    result = run([{"w": w, "s": 0} for w in (1, 2, 3)], agent="linear", environment={"links": links})
    assert result.passed
    # All get 3, so the first slope is 1/3 = flour, and the last is 1 = flour + 4 oven.
    assert result.link_prices == pytest.approx({"flour": 1 / 3, "oven": 1 / 6})


def test_the_quadratic_family_is_constant_beyond_its_peak_too():
    family = [{"theta": -0.5, "sigma": w} for w in (10, 8)]
    functions = [lambda d, w=w: w * d - d * d / 2 for w in (10, 8)]
    result, reference = (run([*buyers, PLANT, PLANT], agent=MARKET) for buyers in (family, functions))
    assert result.passed
    assert result.taxes == pytest.approx(reference.taxes, rel=1e-5)
