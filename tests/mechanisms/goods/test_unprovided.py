"""Test public goods whose first unit is not worth its cost."""

from math import log, log1p
from pathlib import Path

import pytest

import vicinal
from vicinal.runner._check.run_checks import verify_run_directory

PATH = [("a", "b"), ("b", "c")]
each_mechanism = pytest.mark.parametrize("mechanism", ["public-goods", "summary"])


def run(mechanism, utilities, features=1, out=False, **more):
    environment = {"kind": "public-goods", "features": features}
    problem = {"utilities": dict(zip("abc", utilities, strict=True)), "environment": environment}
    return vicinal.run(PATH, mechanism, **problem, **more, lockstep=True, plot=False, out=out)


def assert_checked(result):
    pytest.importorskip("cvxpy")
    assert not verify_run_directory(Path(result.run_dir)).failed


@pytest.mark.extended(but=["3-1-summary"])
@each_mechanism
@pytest.mark.parametrize(("cost", "unit"), [(3, 1), (3, 1e6), (3, 1e-6), (2, 1), (1e3, 1)])
def test_the_level_is_zero_and_nobody_wants_more_at_its_price(mechanism, cost, unit, tmp_path):
    utilities = [lambda x: log1p(x / unit), lambda x: log(1 + x / unit), lambda x: -cost * x / unit]
    result = run(mechanism, utilities, out=tmp_path / "run")
    assert result, result.verdict
    assert [x / unit for (x,) in result.allocation.values()] == pytest.approx([0] * 3, abs=1e-9)
    assert list(result.taxes.values()) == pytest.approx([0] * 3, abs=1e-9)
    prices = [unit * price for (price,) in result.prices.values()]
    assert sum(prices) == pytest.approx(0, abs=1e-9)
    assert all(price >= slope - 1e-6 for price, slope in zip(prices, (1, 1, -cost), strict=True))
    assert_checked(result)


@pytest.mark.extended("searches for several levels together")
@each_mechanism
@pytest.mark.parametrize(("cost", "level"), [(0.5, 3.0), (4.0, 0.0)])
def test_one_feature_of_two_may_be_left_out(mechanism, cost, level, tmp_path):
    utilities = [lambda x, y: log(1 + x) + log(1 + y)] * 2 + [lambda x, y: -cost * x - 3 * y]
    result = run(mechanism, utilities, features=2, out=tmp_path / "run")
    assert result, result.verdict
    assert result.allocation["a"] == [pytest.approx(level, abs=1e-5), 0.0]
    # At the level 0, all prices are in equilibrium that add up to zero and are at least the marginal values.
    prices = [price for _, price in result.prices.values()]
    assert sum(prices) == pytest.approx(0, abs=1e-9)
    assert all(price >= slope for price, slope in zip(prices, (1, 1, -3), strict=True))
    assert_checked(result)


@pytest.mark.extended("solves the problem without each agent")
def test_a_pivotal_agent_pays_for_a_good_that_the_others_would_not_provide(tmp_path):
    utilities = [lambda x: 4 * log(1 + x) - x, lambda x: log(1 + x) - x, lambda x: log(1 + x) - x]
    result = run({"name": "public-goods", "payments": "vcg"}, utilities, out=tmp_path / "run")
    assert result, result.verdict
    assert result.allocation["a"] == pytest.approx([1.0])
    assert result.taxes["a"] == pytest.approx(2 - 2 * log(2), abs=1e-5)
    assert_checked(result)


@pytest.mark.extended("masks its sums")
def test_masked_sums_find_the_level_zero_too():
    utilities = [lambda x: log(1 + x), lambda x: log(1 + x), lambda x: -3 * x]
    result = run("summary", utilities, overrides={"privacy.sums": "masked"})
    assert (result.passed, result.allocation["a"]) == (True, [0.0])
