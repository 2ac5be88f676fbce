"""Test fair sharing with user-defined valuations and per-agent types, priors and minimum shares."""

import itertools
import math
import sys
from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest

import vicinal
from tests.docs.blocks import DOCS
from vicinal.mechanisms import STRATEGIES, FairSharing
from vicinal.mechanisms.fair._protocol.outcome_rules import dominant_strategy_outcome
from vicinal.topologies import ScenarioError, load_scenario

optimize = pytest.importorskip("scipy.optimize")
EXAMPLE = DOCS / "examples/tenants/tenants.toml"


def configure(**keys):
    mechanism = FairSharing()
    vars(mechanism).update(keys)
    return mechanism


@pytest.mark.extended(but=["linear-0.0-0.05"])
@pytest.mark.parametrize("eps", [0.0, 0.05])
@pytest.mark.parametrize(("valuation", "cost"), [("grid", 0.3), ("linear", 0.0), ("corn", 0.0)])
def test_equal_agents_get_the_outcome_of_fair(valuation, cost, eps):
    keys = {"valuation": valuation, "eps": eps, "cost": cost, "capacity": None if cost else 1.0}
    table = configure(types={i: [1.5, 2.0] for i in "abc"}, **keys)._tabulate_shares_and_taxes("abc")
    expected = dominant_strategy_outcome(
        {**keys, "types": [1.5, 2.0], "minimum": 0.0, "taxes": "highest"}, (1, 2)
    )
    assert table.shares[:2, 0, 1, 1] == pytest.approx(expected.shares, abs=1e-9)
    assert table.taxes[:2, 0, 1, 1] == pytest.approx(expected.taxes, abs=1e-9)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("incentives", ["dominant", "bayesian"])
def test_example_maximises_the_fair_objective(incentives, tmp_path):
    result = vicinal.run(
        EXAMPLE,
        overrides={"mechanism.incentives": incentives},
        virtual=True,
        plot=False,
        out=tmp_path / "run",
    )
    best = optimize.minimize(
        lambda x: sum(0.01 * v * v - v for v in np.log1p(x) * [1, 5, 3]),
        [2, 3, 5],
        bounds=[(0.5, 10), (0, 10), (4, 10)],
        constraints={"type": "ineq", "fun": lambda x: 10 - x.sum()},
        tol=1e-13,
    )
    assert result.passed
    assert np.ravel(list(result.allocation.values())) == pytest.approx(best.x, abs=1e-6)


@pytest.mark.extended(but=["1e-06"])
@pytest.mark.parametrize("unit", [1e-6, 1.0, 1e6])
def test_truth_is_optimal_under_correlated_personal_beliefs(unit):
    types = {"a": [3 * unit, unit, 2 * unit], "b": [unit, 4 * unit]}
    own = configure(types=types, cost=0.2, eps=0.01 / unit**2, incentives="bayesian")
    own.belief = lambda agent, profile: profile["a"] + profile["b"] * (1 + (agent == "a"))
    table = own._tabulate_shares_and_taxes("ab")
    assert abs(table.taxes.sum(axis=0)).max() <= 1e-12 * unit**2
    payoffs = np.zeros((3, 3))
    for (true, a), said, (k, b) in itertools.product(enumerate(types["a"]), range(3), enumerate(types["b"])):
        payoffs[true, said] += (a + 2 * b) * (
            own.value(table.shares[0, said, k], a) - table.taxes[0, said, k]
        )
    assert payoffs.argmax(axis=1).tolist() == [0, 1, 2]


@pytest.mark.parametrize("incentives", ["dominant", "bayesian"])
def test_every_check_can_fail(incentives):
    game = load_scenario(EXAMPLE).game()
    parameters = {**game.rules["parameters"], "eps": 0.2, "incentives": incentives}
    run = SimpleNamespace(
        game=replace(game, rules={**game.rules, "parameters": parameters}),
        results={i: {"allocation": [4.0], "payment": 9.0} for i in game.private},
        finished_components=[SimpleNamespace(agents=game.private)],
    )
    checks = FairSharing().checks(SimpleNamespace(numbers=FairSharing().judge(run), components=()))
    assert [check.verdict for check in checks] == ["fail"] * 4


@pytest.mark.parametrize(
    ("override", "message"),
    [
        ("environment.values.a01=4", "a01.*one of its types"),
        ("mechanism.priors.a01=[0.5,0.5]", "each type of agent a01"),
        ("mechanism.minimums.a09=1", "not a09"),
        ("mechanism.minimums.a00=nan", "a00"),
        ("mechanism.capacity=4", "covers the minimums"),
        ("mechanism.types.a00=[1,-1]", "agent a00, type -1.*concave"),
        ("mechanism.eps=0.2", "agent a01 of type .* would report"),
    ],
)
def test_bad_input_is_named(override, message):
    with pytest.raises(ScenarioError, match=message):
        load_scenario(EXAMPLE, [override])


def test_bayesian_misreports_lose_in_expectation():
    payoff = FairSharing.deviations.unilateral_payoffs(load_scenario(EXAMPLE).game(), {}, ["a01"])["a01"]
    low, honest, high = (payoff(STRATEGIES["scale"](size), 0) for size in (0.4, 1.0, 1.6))
    assert max(low, high) < honest


@pytest.mark.parametrize(
    ("value", "slope", "keys", "shares"),
    [
        (math.sqrt, lambda x: 0.5 / math.sqrt(x), {"capacity": 13.0}, [4, 9]),
        (math.log, lambda x: 1 / x, {"capacity": 1e-8}, [4e-9, 6e-9]),
        (math.log, lambda x: 1 / x, {"cost": 0.025}, [4, 6]),
        (
            lambda x: math.log(x - 1),
            lambda x: 1 / (x - 1),
            {"capacity": 12.0, "minimums": {"a": 2, "b": 2}},
            [5, 7],
        ),
    ],
)
def test_valuations_may_have_an_infinite_slope(value, slope, keys, shares):
    own = configure(types={"a": [2.0], "b": [3.0]}, **keys)
    own.value, own.slope = lambda x, theta: theta * value(x), lambda x, theta: theta * slope(x)
    assert own._tabulate_shares_and_taxes("ab").shares.ravel() == pytest.approx(shares, rel=1e-12, abs=0)


@pytest.mark.parametrize("supply", [{"capacity": 1e12}, {"cost": 1e-13}])
def test_a_practically_unlimited_supply_saturates_all_agents(supply):
    table = configure(types={"a": [2.0], "b": [3.0]}, **supply)._tabulate_shares_and_taxes("ab")
    assert table.shares.ravel() == pytest.approx([4, 6], rel=1e-10)


def test_minimums_may_fill_the_capacity():
    keys = {"mechanism.minimums": {"a00": 0.1, "a01": 0.2}, "mechanism.capacity": 0.3}
    assert load_scenario("fair-unequal-3", keys).rules["capacity"] == 0.3


def test_minimums_that_exceed_the_capacity_by_more_than_rounding_are_refused():
    keys = {"mechanism.minimums": {"a00": 0.1, "a01": 0.2000000001}, "mechanism.capacity": 0.3}
    with pytest.raises(ScenarioError, match=r"covers the minimums \(0\.3000000001\)"):
        load_scenario("fair-unequal-3", keys)


def test_three_identical_households_pay_nothing():
    own = configure(types={i: [2.0, 4.0] for i in "abc"}, capacity=6.0, incentives="bayesian")
    assert own._tabulate_shares_and_taxes("abc").taxes[:, 1, 1, 1] == pytest.approx([0, 0, 0], abs=1e-12)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("incentives", ["dominant", "bayesian"])
def test_identical_agents_swap_taxes_when_they_swap_reports(incentives):
    """Agents a, c and d list the same types and prior in different orders; b has another prior."""
    types = {"a": [2.0, 3.0, 4.0], "b": [2.0, 3.0, 4.0], "c": [3.0, 4.0, 2.0], "d": [4.0, 3.0, 2.0]}
    priors = {"a": [0.2, 0.3, 0.5], "c": [0.3, 0.5, 0.2], "d": [0.5, 0.3, 0.2]}
    own = configure(types=types, priors=priors, capacity=6.0, incentives=incentives)
    table = own._tabulate_shares_and_taxes("abcd")

    def taxes(*reports):
        return table.taxes[:, *(types[i].index(x) for i, x in zip("abcd", reports, strict=True))]

    assert table.gain <= 1e-9
    for a, b, c, d in itertools.product(types["a"], repeat=4):
        assert taxes(c, b, a, d)[[2, 1, 0, 3]] == pytest.approx(taxes(a, b, c, d), abs=1e-12)
        assert taxes(a, b, d, c)[[0, 1, 3, 2]] == pytest.approx(taxes(a, b, c, d), abs=1e-12)


def test_without_scipy_the_error_has_the_install_command(monkeypatch):
    monkeypatch.setitem(sys.modules, "scipy.optimize", None)
    # No other test has these numbers, so their taxes are not cached.
    with pytest.raises(ScenarioError, match=r"expected SciPy.*install .*scipy>="):
        load_scenario("fair-unequal-3", ["mechanism.eps=0.00123"])
