"""The numbers that ``vicinal check`` computes anew for goods and for flows."""

from dataclasses import replace
from functools import cache

import numpy as np
import pytest

from tests.results.judge.altered_runs import build_scenario, play
from tests.results.judge.oracles.comparing import AGENTS, assert_close, maximise
from tests.runner.records import build_record
from vicinal.mechanisms.goods._evaluation.checking import convex_planner
from vicinal.mechanisms.goods._evaluation.optimum import PrivateGoodsProblem
from vicinal.mechanisms.network._evaluation import judge as network_judge

pytest.importorskip("cvxpy", reason="the convex program of `vicinal check`")

THETA = np.array([-1.5, -1.0, -0.8, -1.2])
SIGMA = np.array([38.0, 39.0, 35.0, 50.0])
CAPACITY = 12.0
PRICE = (CAPACITY + (SIGMA / (2 * THETA)).sum()) / (1 / (2 * THETA)).sum()
OPTIMA = {
    "private-goods": (PRICE - SIGMA) / (2 * THETA),
    "public-goods": np.full(4, -SIGMA.sum() / (2 * THETA.sum())),
}
OPTIMA["summary"] = OPTIMA["private-goods"]
ERRORS = np.array([0.1, -0.2, 0.5, 0.05])
each_sign = pytest.mark.parametrize("sign", [1.0, -1.0])
each_good = pytest.mark.parametrize("mechanism", ["private-goods", "public-goods"])


def value(x):
    return THETA * x**2 + SIGMA * x


@cache
def play_goods(mechanism, *overrides):
    scenario = build_scenario(mechanism)
    for agent, theta, sigma in zip(AGENTS, THETA, SIGMA, strict=True):
        scenario["utilities"]["agents"][agent] = {"theta": theta, "sigma": sigma}
    if mechanism != "public-goods":
        scenario["environment"]["capacities"] = [CAPACITY]
    return play(scenario, overrides)


def misreport(run, sign):
    """Return the run with errors in its amounts and taxes, and these amounts and taxes."""
    for agent, error in zip(AGENTS, sign * ERRORS, strict=True):
        run = run.add(agent, "allocation", error).add(agent, "tax", 1e4 * error)
    return run, run.read("allocation", AGENTS), run.read("tax", AGENTS)


def assert_checks(checks, expected):
    assert_close({name: checks[name].number for name in expected}, expected)
    for name, number in expected.items():
        assert checks[name].verdict == ("fail" if number > 1e-4 else "pass"), name


@each_sign
@each_good
def test_goods_after_best_responses(mechanism, sign):
    run, x, tax = misreport(play_goods(mechanism), sign)
    is_public = mechanism == "public-goods"
    best = OPTIMA[mechanism]
    prices = SIGMA + 2 * THETA * best
    outside = value(0.0 if is_public else CAPACITY / 4)
    payoffs = value(x) - tax
    money = abs(prices).max() * best.max()
    expected = {
        "efficiency": 0.5 / best.max(),
        "feasibility": (0.7 if is_public else 0.45) / best.max(),
        "taxes": 4500.0 / max(abs(tax).sum(), abs(prices * x).sum()),
        "individual-rationality": ((outside - payoffs) / np.maximum(money, abs(payoffs))).max(),
        "nash-message": 0.0,
    }
    assert_checks(run.verify(), expected)


@each_sign
@pytest.mark.parametrize("setting", ["mechanism.solver=price-search", "privacy.sums=masked"])
def test_goods_after_a_price_search(setting, sign):
    run, x, tax = misreport(play_goods("summary", setting), sign)
    best = OPTIMA["summary"]
    money = PRICE * best.max()
    payoffs = value(x) - tax
    expected = {
        "efficiency": 0.5 / best.max(),
        "feasibility": 0.45 / best.max(),
        "taxes": 4500.0 / abs(tax).sum(),
        "individual-rationality": ((value(CAPACITY / 4) - payoffs) / np.maximum(money, abs(payoffs))).max(),
    }
    checks = run.verify()
    assert_checks(checks, expected)
    for name in ["optimality"] if "masked" in setting else ["optimality", "best-deviation"]:
        assert checks[name].verdict == "fail"


@each_sign
@pytest.mark.parametrize("solver", ["fails", "repeats the error"])
def test_a_bad_central_solver_hides_no_error(solver, sign, monkeypatch):
    run, x, _ = misreport(play_goods("private-goods"), sign)

    def solve(utilities, capacities, at_most):
        if solver == "fails":
            raise convex_planner.OptimumNotFound("no progress")
        return dict(zip(AGENTS, x[:, None], strict=True))

    monkeypatch.setattr(convex_planner, "solve_private_goods", solve)
    assert_checks(run.verify(), {"efficiency": 0.5 / OPTIMA["private-goods"].max()})


def test_cvxpy_finds_a_poor_optimum_of_the_judge(monkeypatch):
    run = play_goods("private-goods")
    solve = PrivateGoodsProblem.optimum
    monkeypatch.setattr(PrivateGoodsProblem, "optimum", lambda self: replace(solve(self), welfare=400.0))
    best = value(OPTIMA["private-goods"]).sum()
    assert_checks(run.verify(), {"central-solver": (best - 400.0) / 400.0})


@pytest.mark.parametrize(("last", "rate"), [(0.001, 0.8), (0.32 * 0.9**3, 0.9), (0.32 * 1.1**3, 1.1)])
def test_the_contraction_is_the_slowest_between_two_recorded_rounds(last, rate):
    residuals = np.array([[1.0], [0.5], [0.32], [last]]) * (0.3 + 0.7 * np.eye(4))  # the largest moves on
    check = play_goods("private-goods").verify(
        build_record(AGENTS, [20, 21, 23, 26], {"residual": residuals})
    )["contraction"]
    assert (check.number, check.verdict) == (pytest.approx(rate), "pass" if rate < 1 else "fail")


ROUTES = np.array([[1, 1, 1, 0], [1, 0, 0, 1]])
LINK_CAPACITIES = np.array([8.0, 4.0])
WEIGHTS = np.array([7.0, 5.0, 3.0, 4.0])


@cache
def play_flows(*overrides):
    scenario = build_scenario("unicast")
    environment = scenario["environment"]
    for link, capacity in zip(environment["links"].values(), LINK_CAPACITIES, strict=True):
        link["capacity"] = capacity
    for agent, weight in zip(AGENTS, WEIGHTS, strict=True):
        environment["valuations"]["agents"][agent]["w"] = weight
    return play(scenario, overrides)


@each_sign
@pytest.mark.parametrize("balance", ["strong", "weak"])
def test_flows(balance, sign):
    run, x, tax = misreport(play_flows(f"mechanism.balance={balance}"), sign)
    best = maximise(lambda x: WEIGHTS @ np.log1p(x), lambda x: LINK_CAPACITIES - ROUTES @ x)
    imbalance = 0.0 if balance == "weak" and tax.sum() > 0 else abs(tax.sum()) / abs(tax).sum()
    expected = {
        "efficiency": 0.5 / best.max(),
        "feasibility": max(0.0, (ROUTES @ x / LINK_CAPACITIES).max() - 1),
        "taxes": imbalance,
    }
    checks = run.verify()
    assert_checks(checks, expected)
    assert checks["individual-rationality"].verdict == "fail"
    assert checks["efficiency"].flaw is not None
    assert (checks["proved gap"].verdict == "fail") == (sign < 0)
    assert_close(run.judge().imbalance, imbalance)


def test_cvxpy_finds_a_poor_optimum_of_the_judge_of_flows(monkeypatch):
    run, solve = play_flows(), network_judge.find_game_optimum
    monkeypatch.setattr(network_judge, "find_game_optimum", lambda *x: replace(solve(*x), welfare=1.0))
    assert run.verify()["central-solver"].verdict == "fail"


@pytest.mark.parametrize(
    ("name", "row", "error", "failed"),
    [
        ("tax", 0, 1.0, set()),
        ("tax", -1, -1.0, {"recorded-taxes"}),
        ("tax", -1, 99.0, {"recorded-taxes"}),
        ("allocation", 0, 1.0, {"feasibility"}),
        ("allocation", 0, -9.0, {"feasibility"}),
        ("in_use", 1, 1.0, {"feasibility"}),
    ],
)
def test_recorded_flows_must_fit_in_every_round_and_balance_in_the_last(name, row, error, failed):
    run = play_flows()
    fields = {"allocation": "allocation", "in_use": "allocation", "tax": "tax", "factor": "factor"}
    series = {key: np.tile(run.read(field, AGENTS), (3, 1)) for key, field in fields.items()}
    series[name][row, 2] += error
    for k, agent in enumerate(AGENTS):
        for link, quote in run.reports[agent]["result"]["quotes"].items():
            for field, number in enumerate(quote):
                series.setdefault(f"quote.{link}.{field}", np.full((3, 4), np.nan))[:, k] = number
    checks = run.verify(build_record(AGENTS, [5, 6, 7], series))
    assert {name for name, check in checks.items() if check.verdict == "fail"} == failed


@each_sign
def test_a_payoff_below_or_above_the_best_response_fails(sign):
    check = play_goods("private-goods").add("a3", "tax", sign).verify()["best-deviation"]
    assert (check.number > check.tolerance, check.flaw is not None) == (sign > 0, sign < 0)


@pytest.mark.parametrize(
    ("name", "row", "error", "failed"),
    [
        ("allocation", 0, 0.1, set()),
        ("allocation", 1, -0.1, {"feasibility"}),
        ("allocation", 1, -2e-5, {"feasibility"}),
        ("tax", 1, 1.0, set()),
        ("tax", 2, -1.0, {"recorded-taxes"}),
        ("tax", 2, 99.0, {"recorded-taxes"}),
    ],
)
def test_recorded_goods_must_fit_once_all_have_converged_and_balance_in_the_end(name, row, error, failed):
    run = play_goods("private-goods")
    series = {field: np.tile(run.read(field, AGENTS), (3, 1)) for field in ("allocation", "tax")}
    series["residual"] = [[0.0, 1.0, 0.0, 0.0], [0.0] * 4, [0.0] * 4]
    series[name][row, 2] += error
    checks = run.verify(build_record(AGENTS, [5, 6, 7], series))
    assert {name for name, check in checks.items() if check.verdict == "fail"} == failed
