"""Test that VCG taxes are right beside a large scale, and that the judge shares no market with the agents."""

from dataclasses import replace
from itertools import pairwise

import numpy as np
import pytest
from scipy.optimize import minimize_scalar

import vicinal
from tests.mechanisms.coarse import list_coarse_answers
from tests.mechanisms.vcg import problems, reference
from vicinal.mechanisms.convex._evaluation.planner import ConvexPlanner
from vicinal.mechanisms.convex._protocol import vcg as devices
from vicinal.mechanisms.goods._protocol import vcg as goods
from vicinal.mechanisms.network._protocol import vcg as flows

WISHES = np.array([1.0, 1.5, 1.2])


def run(scenario):
    return vicinal.run(scenario, lockstep=True, plot=False, out=False)


def public_good(zero, weights=(1.0, 1.0, 2.0), **mechanism):
    """Return agents who each lose their weight times the squared distance from their wish."""
    utilities = {i: (-w, 2 * w * (zero + wish)) for i, w, wish in zip("abc", weights, WISHES, strict=True)}
    return problems.goods(
        utilities, {"kind": "public-goods", "floor": "none"}, name="public-goods", **mechanism
    )


def list_clarke_taxes(weights=(1.0, 1.0, 2.0)):
    """The others lose their total weight times the squared distance by which an agent moves the level."""
    level, others = np.average(WISHES, weights=weights), (1 - np.eye(3)) * weights
    return others.sum(axis=1) * (others @ WISHES / others.sum(axis=1) - level) ** 2


@pytest.mark.extended(but=["1000.0-auto"])
@pytest.mark.parametrize(
    ("zero", "solver"), [(1e2, "auto"), (1e3, "auto"), (-1e3, "auto"), (1e6, "price-search")]
)
def test_the_zero_of_a_public_goods_scale_changes_no_tax(zero, solver):
    result = run(public_good(zero, solver=solver))
    assert (result.passed, result.numbers.get("coarse_answers")) == (True, None)
    assert list(result.taxes.values()) == pytest.approx(list_clarke_taxes(), rel=1e-4)


@pytest.mark.extended(but=["10000.0"])
@pytest.mark.parametrize("weight", [1e4, 1e6])
def test_an_agent_beside_a_much_larger_one_gets_its_own_tax(weight):
    result = run(public_good(0.0, (1.0, 1.0, weight)))
    assert list(result.taxes.values()) == pytest.approx(
        list_clarke_taxes((1.0, 1.0, weight)), rel=1e-4, abs=0
    )


def test_the_zero_of_a_private_goods_scale_changes_no_tax():
    shifted = {i: (-0.5, sigma + 1e4) for i, sigma in zip("abc", (9.0, 6.0, 3.0), strict=True)}
    result = run(problems.goods(shifted, {"capacities": [9.0 + 3e4]}, solver="price-search"))
    assert list(result.taxes.values()) == pytest.approx([6.75, 0, -11.25], abs=1e-4)


@pytest.mark.extended("takes over a quarter of a second")
def test_a_guess_of_the_level_that_is_far_too_high_changes_no_tax():
    # Alone, a wants 1e21 units, which misleads the agents' first guess. Together they want 1.3.
    utilities = {"a": lambda x: 6 * x**0.95 - 0.5 * x} | dict.fromkeys("bc", lambda x: x**0.5 - 3 * x)

    def maximise(agents):
        found = minimize_scalar(lambda t: -sum(utilities[i](np.exp(t)) for i in agents), (-5, 0), tol=1e-12)
        return np.exp(found.x), -found.fun

    level, _ = maximise("abc")
    expected = [
        maximise(others)[1] - sum(utilities[i](level) for i in others) for others in ("bc", "ac", "ab")
    ]
    mechanism = {"name": "public-goods", "payments": "vcg"}
    result = vicinal.run([("a", "b"), ("b", "c")], mechanism, utilities=utilities, lockstep=True, out=False)
    assert (result.passed, result.numbers.get("coarse_answers")) == (True, None)
    assert list(result.taxes.values()) == pytest.approx(expected, rel=1e-5)


@pytest.mark.extended("fits functions")
def test_a_function_that_never_falls_keeps_its_claim_at_the_price_0():
    utilities = {"a": lambda x: -x, "b": lambda x: 4 * x - x**2, "c": np.log1p}
    problem = {"utilities": utilities, "capacities": [5], "environment": {"at_most": True}}
    mechanism = {"name": "private-goods", "payments": "vcg"}
    result = vicinal.run([("a", "b"), ("b", "c")], mechanism, **problem, lockstep=True, out=False)
    assert result.passed
    # Without b, c would get the two thirds of the capacity that are left.
    assert result.taxes["b"] == pytest.approx(
        np.log1p(10 / 3) - np.log1p(result.allocation["c"][0]), abs=1e-5
    )


def first_search_only(monkeypatch):
    """Leave out the second search, which would correct the taxes."""
    search = goods.minimise_others_claims
    monkeypatch.setattr(
        goods, "minimise_others_claims", lambda *given, **keys: search(*given, **keys | {"fine_claim": None})
    )


def test_taxes_that_are_off_against_their_own_size_fail_with_a_cure(monkeypatch):
    first_search_only(monkeypatch)
    result = run(public_good(1e3))
    (sentence,) = list_coarse_answers(result)
    assert sentence.startswith("a VCG tax is off by 0.0252, although its own size is only 0.0252")
    cured = run(public_good(1e3) | {"stopping": {"tolerance": float(sentence.rpartition("= ")[2])}})
    assert list(cured.taxes.values()) == pytest.approx(list_clarke_taxes(), abs=2.5e-5)


def test_taxes_below_the_rounding_of_the_utilities_fail_with_a_cure():
    # The utilities are about 1e12, and the level's error of a ten-thousandth moves each tax.
    (sentence,) = list_coarse_answers(run(public_good(1e6)))
    cured = run(public_good(1e6) | {"stopping": {"tolerance": float(sentence.rpartition("= ")[2])}})
    assert (cured.passed, cured.numbers.get("coarse_answers")) == (True, None)
    assert list(cured.taxes.values()) == pytest.approx(list_clarke_taxes(), abs=2.5e-5)


def test_the_coarse_tax_of_a_small_agent_fails(monkeypatch):
    first_search_only(monkeypatch)
    (sentence,) = list_coarse_answers(run(public_good(0.0, (1.0, 1.0, 1e5))))
    assert sentence.startswith("the VCG tax of a small agent is off")


@pytest.mark.extended(but=["scenario0"])
@pytest.mark.parametrize(
    "scenario",
    [
        problems.goods(dict.fromkeys("abc", (-1.0, 7.3)), {"kind": "public-goods"}),
        problems.goods(dict.fromkeys("abc", (-1.0, 7.3)), {"capacities": [5.0]}),
        problems.flows({"up": (2.0, "abc")}, {i: {"family": "log", "w": 3.0, "s": 1.0} for i in "abc"}),
        problems.devices(problems.garage(3)["environment"] | {"limits": {"grid": {"upper": 99.0}}}),
    ],
)
def test_taxes_of_zero_stay_quiet(scenario):
    result = run(scenario)
    assert (result.passed, result.numbers.get("coarse_answers")) == (True, None)
    assert list(result.taxes.values()) == pytest.approx([0, 0, 0], abs=1e-5)


@pytest.mark.extended("solves each market again with cvxpy")
@pytest.mark.parametrize("seed", range(10))
def test_the_payoffs_follow_the_units(seed):
    scenario, _, _ = problems.sample(seed)
    amount, money = (10.0 ** np.random.default_rng(seed).integers(-6, 7, 2)).tolist()
    result, expected = run(problems.in_units(scenario, amount, money)), reference.solve_payoffs(scenario)
    assert result.passed == (expected is not None)
    assert "coarse_answers" not in result.numbers
    if result.passed:
        payoffs = next(column for column in result.outcome_table.named if column.name == "payoff").entries[""]
        size = max(map(abs, result.taxes.values())) / money
        assert {i: x / money for i, x in payoffs.items()} == pytest.approx(expected, abs=1e-3 * size + 1e-6)


def widen_links(own):
    links = {name: link | {"capacity": 1.02 * link["capacity"]} for name, link in own["links"].items()}
    return own | {"links": links}


@pytest.mark.extended(but=["goods", "links", "endowments"])
@pytest.mark.parametrize(
    ("scenario", "owner", "name", "change"),
    [
        (problems.three_agents(), goods._Claims, "change_along", lambda changes: 1.02 * changes),
        (problems.two_links(), flows, "remove_flow", widen_links),
        (problems.garage(3), devices, "compute_endowments", lambda x: {i: 1.02 * x[i] for i in x}),
        (problems.garage(3), devices, "shrink_limits", lambda x: replace(x, upper=0.98 * x.upper)),
    ],
    ids=["goods", "links", "endowments", "limits"],
)
def test_a_fault_in_the_markets_without_an_agent_fails(scenario, owner, name, change, monkeypatch):
    # Swapping the code reaches every module that has imported the function.
    function = getattr(owner, name)
    original = type(function)(function.__code__, function.__globals__)
    monkeypatch.setitem(function.__globals__, "planted", lambda *arguments: change(original(*arguments)))
    monkeypatch.setattr(function, "__code__", (lambda *arguments: planted(*arguments)).__code__)  # noqa: F821
    assert [check.name for check in run(scenario).checks if check.verdict == "fail"] == ["vcg-payoffs"]


def test_the_central_solvers_noise_is_no_tax_where_nothing_is_traded():
    devices = {
        "town": {"device": "load", "power": [0, 0]},
        "wind": {"device": "generator", "high": [30, 40]},
        "gas": {"device": "generator", "linear": 10, "high": 20, "ramp": 20},
    }
    environment = {"periods": 2, "price_cap": 2000, "limits": {"balance": {"equal": 0}}}
    mechanism = {"name": "clearing", "payments": "vcg"}
    problem = {"utilities": devices, "environment": environment}
    result = vicinal.run({"town": ["wind", "gas"]}, mechanism, **problem, lockstep=True, out=False)
    assert result.passed, result.verdict
    assert list(result.taxes.values()) == pytest.approx([0, 0, 0], abs=1e-6)


def test_the_central_solvers_noise_is_no_tax_beside_costs_that_nobody_pays():
    # Wind covers both towns through lines that are just full, so nobody sheds load or burns gas.
    town = [{"device": "load", "power": 10}, {"device": "generator", "linear": 1000, "high": 10}]
    devices = {
        "wind": {"device": "generator", "high": 40},
        "near": town,
        "far": [*town, {"device": "generator", "linear": 35, "high": 60}],
        "gas": {"device": "generator", "linear": 20, "high": 100},
    }
    row = list(devices)
    lines = {
        f"line{k}": {"lower": -rating, "upper": rating, "agents": row[k:]}
        for k, rating in enumerate([20, 10, 10], 1)
    }
    environment = {"periods": 1, "price_cap": 2000, "limits": {"balance": {"equal": 0}, **lines}}
    mechanism = {"name": "clearing", "payments": "vcg"}
    problem = {"utilities": devices, "environment": environment}
    result = vicinal.run(list(pairwise(row)), mechanism, **problem, lockstep=True, out=False)
    assert result.passed, result.verdict
    assert [result.taxes["near"], result.taxes["far"]] == pytest.approx([0, 0], abs=1e-6)


def test_taxes_are_still_compared_if_the_finest_solve_fails(monkeypatch):
    solve = ConvexPlanner.solve_optimum
    monkeypatch.setattr(
        ConvexPlanner, "solve_optimum", lambda *problem, finest=False: None if finest else solve(*problem)
    )
    assert run(problems.garage(3)).payment_agents == 3
