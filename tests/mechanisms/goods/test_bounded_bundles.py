"""Test several goods with at_most, floors and ceilings: known answers, failing checks, and real processes."""

from math import exp, log, log1p
from pathlib import Path

import numpy as np
import pytest

import vicinal
from tests.mechanisms.goods.test_several_goods import assert_bundles, run
from tests.runner.launch.stage import SLOWLY, strike_in_rounds
from vicinal.mechanisms.goods._protocol.price_search.protocol import _AgentPriceSearch
from vicinal.node.utilities._bundles.limit_search import LimitSearch
from vicinal.runner._check.run_checks import verify_run_directory

SLOW = pytest.mark.extended("takes over a quarter of a second")
AT_MOST = {"environment": {"at_most": True}}
# Each wants as much of y as it has of x. The 6 units of x go 1 : 2 at the price 1/2, and y is left over.
MATCHED = [lambda x, y, w=w: w * log(x) - (y - x) ** 2 for w in (1, 2)]
HESSIAN = np.array([[-1.0, 0.4], [0.4, -1.0]])
SIGMAS = [[9, 5], [7, 8], [1, 1]]
SCENARIO = """
topology.edges = [["a", "b"], ["b", "c"]]
environment = { capacities = [6, 1e6], at_most = true, ceilings.c = [0, 9] }
utilities = { function = "limited_tastes:matched", agents = { a.w = 1, b.w = 2, c.w = 3 } }
"""


def list_failed_checks(result):
    return verify_run_directory(Path(result.run_dir)).failed


def level_off(amount, enough):
    """Rise like a parabola up to its peak, and stay there."""
    return -(max(enough - amount, 0.0) ** 2)


@pytest.mark.extended(but=["9-private-goods"])
@pytest.mark.parametrize("mechanism", ["private-goods", "summary"])
@pytest.mark.parametrize("limit", [9, 6, 1e6, 1e30])
def test_a_good_that_is_left_over_is_free_and_nobody_is_paid_for_it(limit, mechanism):
    result = run(MATCHED, capacities=[6, limit], agent=mechanism, **AT_MOST)
    assert_bundles(result, [[2, 2], [4, 4]])
    assert result.prices[0] == [pytest.approx(0.5), 0.0]
    assert list(result.taxes.values()) == pytest.approx([-0.5, 0.5])  # for one unit beyond an equal share
    assert not result.notices


@SLOW
@pytest.mark.parametrize("mechanism", ["private-goods", "summary"])
@pytest.mark.parametrize("limit", [7, 1e3, 1e9, 1e20])
@pytest.mark.parametrize(
    "of_y",
    [level_off, lambda y, enough: 0.0, lambda y, enough: -(y**2), lambda y, enough: 2 * y - exp(y / enough)],
    ids=["levels off", "ignored", "harmful", "overflows"],
)
def test_a_right_answer_passes_however_little_a_limit_matters(of_y, limit, mechanism):
    functions = [lambda x, y, w=w: w * log(x) + of_y(y, w) for w in (1, 2)]
    result = run(functions, capacities=[6, limit], agent=mechanism, **AT_MOST)
    assert result.passed, result.verdict
    for w, (x, y) in enumerate(result.allocation.values(), 1):
        assert x == pytest.approx(2 * w)
        assert of_y(y, w) >= max(of_y(other, w) for other in np.linspace(0, 5, 501)) - 1e-9
        assert y < 20  # even an indifferent agent takes no part of a huge limit
    assert result.prices[0] == [pytest.approx(0.5), 0.0]
    assert not list_failed_checks(result)


@SLOW
@pytest.mark.parametrize("limit", [1e3, 1e9, 1e20])
@pytest.mark.parametrize(
    "of_y", [lambda y: 1 - exp(-y), lambda y: -exp(-y), lambda y: y / (1 + y)], ids=["1-exp", "-exp", "ratio"]
)
def test_a_utility_that_levels_off_only_in_the_limit_passes(of_y, limit):
    functions = [lambda x, y, w=w: w * log(x) + of_y(y) for w in (1, 2)]
    result = run(functions, capacities=[6, limit], **AT_MOST)
    assert result.passed, result.verdict
    assert of_y(result.allocation[0][1]) == pytest.approx(of_y(limit / 2), abs=1e-8)
    assert sum(result.taxes.values()) == pytest.approx(0, abs=1e-12)
    assert result.taxes[1] == pytest.approx(0.5)


def rise_slowly(x, y, w):
    """Level off at once but for a small logarithm, which makes any limit on y bind."""
    return w * (log(x) - exp(-y) + 1e-4 * log(y))


def rise_steadily(x, y, w):
    """The first agent has soon had enough of y, and the others never."""
    return w * log(x) + (-exp(-y) if w == 1 else w * log(y))


@SLOW
@pytest.mark.parametrize("mechanism", ["private-goods", "summary"])
@pytest.mark.parametrize(
    ("function", "limit", "spending"),
    [(rise_slowly, 1e18, [1e-4, 2e-4, 4e-4]), (rise_steadily, 1e12, [0, 2, 4])],
)
def test_a_tiny_price_of_a_huge_amount_gives_the_right_taxes(function, limit, spending, mechanism):
    """An agent spends the weight of its logarithm on a good, and is credited the mean of all spending."""
    functions = [lambda x, y, w=w: function(x, y, w) for w in (1, 2, 4)]
    result = run(functions, capacities=[7, limit], agent=mechanism, **AT_MOST)
    assert result.passed, result.verdict
    costs = np.add([1, 2, 4], spending)
    assert list(result.taxes.values()) == pytest.approx(costs - costs.mean(), abs=1e-8)
    assert not list_failed_checks(result)


@SLOW
def test_a_share_that_is_lost_in_the_rounding_of_huge_ones_fails_the_run():
    """The first agent should get about 40 of y, but a message near 1e18 holds only multiples of 128."""
    functions = [lambda x, y, w=w: rise_steadily(x, y, w) for w in (1, 2, 4)]
    assert not run(functions, capacities=[7, 1e18], **AT_MOST).passed


@SLOW
def test_a_huge_amount_hides_no_wrong_price(monkeypatch):
    honest = LimitSearch.run

    def falsified(search):
        yield from honest(search)
        search.price = search.price * [1, 2]

    monkeypatch.setattr(LimitSearch, "run", falsified)
    functions = [lambda x, y, w=w: rise_slowly(x, y, w) for w in (1, 2, 4)]
    result = run(functions, capacities=[7, 1e9], **AT_MOST)
    assert not result.passed
    assert "optimality" in list_failed_checks(result)


@SLOW
def test_agents_that_end_where_their_utilities_turn_flat_pass():
    """The limit leaves little room, so the search's barrier presses the larger agent against its peak."""
    functions = [lambda x, y, s=s: level_off(x + 2 * y, 3 * s) + level_off(x, s) for s in (0.5, 3)]
    result = run(functions, capacities=[3.7, 3.6], **AT_MOST)
    assert result.passed, result.verdict
    assert result.welfare == pytest.approx(0, abs=1e-10)
    assert result.prices[0] == [0.0, 0.0]


@SLOW
@pytest.mark.parametrize("mechanism", ["private-goods", "summary"])
@pytest.mark.parametrize("capacities", [[8, 10], [6, 10], [6, 2]], ids=["free", "one fits", "both fit"])
@pytest.mark.parametrize("top", [0, 10])
def test_utilities_that_all_level_off_pass(top, capacities, mechanism):
    """Each agent wants 3 of x and 1 of y. With the top 0, no value at the optimum shows any rounding."""
    functions = [lambda x, y: top + level_off(x, 3) + level_off(y, 1)] * 2
    result = run(functions, capacities=capacities, agent=mechanism, **AT_MOST)
    assert result.passed, result.verdict
    assert result.welfare == pytest.approx(2 * top, abs=1e-10)
    assert not list_failed_checks(result)


@SLOW
@pytest.mark.parametrize("at_most", [True, False])
def test_a_car_that_is_away_has_a_ceiling_of_zero(at_most):
    environment = {"ceilings": {0: [0, 7]}, "at_most": at_most}
    result = run([{"family": "log", "w": w} for w in (3, 1)], capacities=[6, 6], environment=environment)
    assert_bundles(result, [[0, 5], [6, 1]])
    assert result.prices[0] == pytest.approx([1 / 7, 1 / 2])  # the slopes w / (1 + x) of the house
    assert not list_failed_checks(result)


@SLOW
def test_a_good_is_free_if_the_ceilings_add_up_to_at_most_its_capacity():
    environment = {"ceiling": [0, 3, 9], "at_most": True}
    result = run([{"family": "log", "w": 2}] * 2, capacities=[6, 6, 6], environment=environment)
    assert_bundles(result, [[0, 3, 3]] * 2)
    assert result.prices[0] == [0.0, 0.0, pytest.approx(0.5)]
    assert not list_failed_checks(result)


@SLOW
@pytest.mark.parametrize("environment", [{"floor": 0}, {"floor": 0.5, "ceiling": 12, "at_most": True}])
def test_a_quadratic_form_with_a_floor_runs_as_its_function_does(environment):
    forms = [{"family": "quadratic-form", "hessian": HESSIAN, "sigma": s} for s in SIGMAS]
    functions = [lambda x, s=s: np.dot(s, x) + x @ HESSIAN @ x / 2 for s in SIGMAS]
    found, expected = (run(u, capacities=[8, 30], environment=environment) for u in (forms, functions))
    assert_bundles(found, list(expected.allocation.values()))
    assert found.taxes == pytest.approx(expected.taxes, abs=1e-6)
    assert not list_failed_checks(found)


@SLOW
def test_drawn_quadratic_forms_take_a_floor():
    overrides = {"environment.floor": 0, "environment.at_most": True}
    result = vicinal.run("bundles-12", overrides=overrides, lockstep=True, plot=False)
    assert result.passed, result.verdict
    assert np.min(list(result.allocation.values())) == 0


@SLOW
def test_a_day_of_24_hours_runs():
    weights = np.random.default_rng(0).uniform(1, 2, (2, 24))
    functions = [lambda x, w=w: w @ np.log(x) for w in weights]
    result = run(functions, capacities=[3] * 24, **AT_MOST)
    assert_bundles(result, 3 * weights / weights.sum(axis=0))


@SLOW
def test_a_public_good_has_more_than_five_features():
    functions = [lambda x: np.arange(1, 9) @ np.log(x), lambda x: -x.sum()]
    result = run(functions, capacities=None, agent="public-goods", environment={"features": 8})
    assert_bundles(result, [range(1, 9)] * 2)


def charge_for_the_free_good(search):
    search.price = search.price + np.array([0, 1e-4])


def overcharge(search):
    search.price = search.price * 1.0001


def give_the_scarce_good_away(search):
    search.price = 0 * search.price


def leave_too_much_of_the_free_good(search):
    search.x, search.used = search.x * [1, 0.9999], search.used * [1, 0.9999]


def leave_some_of_the_scarce_good(search):
    """All else fits: each takes as much of y as of x, and the price is its slope."""
    search.x, search.used, search.price = 0.9999 * search.x, 0.9999 * search.used, search.price / 0.9999


@SLOW
@pytest.mark.parametrize("limit", [9, 1e9])
@pytest.mark.parametrize(
    "fault",
    [
        charge_for_the_free_good,
        overcharge,
        give_the_scarce_good_away,
        leave_too_much_of_the_free_good,
        leave_some_of_the_scarce_good,
    ],
)
def test_a_fault_that_agents_and_planner_share_fails_the_run_and_check(monkeypatch, fault, limit):
    honest = LimitSearch.run

    def falsified(search):
        yield from honest(search)
        fault(search)

    monkeypatch.setattr(LimitSearch, "run", falsified)
    result = run(MATCHED, capacities=[6, limit], **AT_MOST)
    assert "optimality" in [check.name for check in result.checks if check.verdict == "fail"]
    assert "optimality" in list_failed_checks(result)


@SLOW
def test_a_huge_limit_hides_no_wrong_tax(monkeypatch):
    honest = _AgentPriceSearch._round_free_goods

    def falsified(search, *arguments):
        honest(search, *arguments)
        allocation, price, tax = search.outcome.allocation, search.outcome.price, search.outcome.tax
        search.outcome = type(search.outcome)(allocation, price, 1.001 * tax)  # they still sum to zero

    monkeypatch.setattr(_AgentPriceSearch, "_round_free_goods", falsified)
    result = run(MATCHED, capacities=[6, 1e12], **AT_MOST)
    assert not result.passed
    assert "reported-results" in list_failed_checks(result)


@SLOW
def test_the_advice_for_a_negative_price_frees_that_good():
    functions = [lambda x, y: log1p(x) - (y - 1) ** 2] * 2
    (notice,) = run(functions).notices
    assert "at_most" in notice
    assert_bundles(run(functions, **AT_MOST), [[3, 1]] * 2)


@pytest.mark.broker
@pytest.mark.processes
@pytest.mark.extended("starts real processes")
def test_processes_give_the_bits_of_lockstep_also_with_a_crash(monkeypatch, tmp_path):
    strike_in_rounds(monkeypatch)
    code = "from math import log1p\n\ndef matched(x, y, w):\n    return w * log1p(x) - (y - x - 1) ** 2\n"
    (tmp_path / "limited_tastes.py").write_text(code)
    (scenario := tmp_path / "limits.toml").write_text(SCENARIO)
    expected = vicinal.run(scenario, lockstep=True, plot=False)
    assert_bundles(expected, np.array([[5, 8], [13, 16], [0, 3]]) / 3)  # 1 + x goes with w
    crash = ["recovery.restart=true", SLOWLY, 'faults.event=[{at=20, kind="crash", agents=["b"], down=0.1}]']
    for overrides, restarts in (([], 0), (crash, 1)):
        result = vicinal.run(scenario, overrides=overrides, plot=False)
        assert (result.mode, result.passed, result.restarts) == ("processes", True, restarts)
        for key in ("allocation", "prices", "taxes"):
            assert getattr(result, key) == getattr(expected, key)
    assert not list_failed_checks(result)
