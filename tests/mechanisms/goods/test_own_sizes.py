"""Each good, feature and level is right for its own size, whatever else is large, or the run says why not."""

import json
import re
from math import exp, log, sqrt, tanh

import networkx as nx
import numpy as np
import pytest
from scipy.optimize import brentq

import vicinal
from tests.mechanisms.coarse import list_coarse_answers
from vicinal._results.judge.run_loading import load_recorded_run
from vicinal.mechanisms.goods import mechanism as goods
from vicinal.mechanisms.goods._protocol.scales import without_own_scales
from vicinal.mechanisms.goods._scenario import level_ranges
from vicinal.mechanisms.summary import mechanism as summary
from vicinal.runner._check.run_checks import verify_run_directory

PUBLIC = {"kind": "public-goods"}
SMALL_BENEFIT = [lambda x: 2000 * log(x) - 1e5 * x, lambda x: 5 * (1 - exp(-100 * x)) - 1e5 * x]
# The first agent alone would choose a level of 1e21, which misleads the agents' guess.
KEEN = [lambda x: 6 * x**0.95 - 0.5 * x, lambda x: x**0.5 - 3 * x, lambda x: x**0.5 - 3 * x]
LEVELS = {
    "small-benefit": (SMALL_BENEFIT, lambda x: 2000 / x + 500 * exp(-100 * x) - 2e5),
    "steep-cost": ([lambda x: 4.5 * log(x), lambda x: -((100 * x) ** 4.5)], lambda x: 0.01 - x),
    "keen": (KEEN, lambda x: 5.7 * x**-0.05 + x**-0.5 - 6.5),
    "cheap": ([log, sqrt, lambda x: -1e-8 * x**2], lambda x: 1 / x + 0.5 / sqrt(x) - 2e-8 * x),
}
# A budget and a temperature. Each best level is the sum of sigma over that of -2 theta: 1e6 and 21.
BUDGET_AND_HEAT = [
    {"theta": [-1, -0.02], "sigma": [2e6, 0.72]},
    {"theta": [-1, -0.02], "sigma": [3e6, 0.80]},
    {"theta": [-1, -0.04], "sigma": [1e6, 1.84]},
]


def run(mechanism, utilities, **more):
    graph, more = nx.complete_graph(len(utilities)), {"out": False, "plot": False} | more
    return vicinal.run(graph, mechanism, utilities=dict(enumerate(utilities)), lockstep=True, **more)


def list_failures(checks):
    return [check.name for check in checks if check.verdict == "fail"]


def use_former_rules(patch):
    """Give the agents the rules that version 0.15 wrote into their configurations."""
    rules = goods.common_goods_rules
    for module in (goods, summary):
        patch.setattr(module, "common_goods_rules", lambda spec: without_own_scales(rules(spec)))


@pytest.mark.extended("a price search with fitted functions", but=["public-goods-keen"])
@pytest.mark.parametrize("problem", LEVELS)
@pytest.mark.parametrize("mechanism", ["public-goods", "summary", "masked"])
def test_a_level_is_right_however_poor_the_first_guess(mechanism, problem):
    utilities, slope = LEVELS[problem]
    if mechanism == "masked":  # masks need three agents
        utilities = [*utilities, lambda x: 0.0 * x][:3]
        result = run("summary", utilities, environment=PUBLIC, overrides={"privacy.sums": "masked"})
    else:
        result = run(mechanism, utilities, environment=PUBLIC)
    assert result.passed, result.verdict
    assert result.allocation[0] == pytest.approx([brentq(slope, 1e-6, 1e9, xtol=1e-16)], rel=1e-9)


def test_the_check_of_slopes_fails_a_fit_whose_range_hides_a_small_benefit(monkeypatch):
    monkeypatch.setattr(level_ranges, "find_narrower_range", lambda utility: None)
    assert "slopes" in list_failures(run("public-goods", SMALL_BENEFIT).checks)


def test_a_floor_counts_as_a_bound_of_a_flat_function():
    result = run("private-goods", [tanh, log], capacities=[100], environment={"floor": 20})
    assert result.passed, result.verdict
    assert result.allocation == {0: pytest.approx([20]), 1: pytest.approx([80])}


@pytest.mark.extended("three runs with fitted functions")
def test_a_level_is_promised_relative_to_itself_unless_a_scale_is_stated(monkeypatch):
    stated = {"stopping.scale": 1000}
    assert run("public-goods", KEEN).tolerance == 1e-6
    use_former_rules(monkeypatch)  # the final messages then lose digits
    loose, strict = run("public-goods", KEEN, overrides=stated), run("public-goods", KEEN)
    level = brentq(LEVELS["keen"][1], 1, 2, xtol=1e-16)
    error = max(abs(x / level - 1) for (x,) in strict.allocation.values())
    assert strict.allocation_error == pytest.approx(error, rel=1e-3)
    assert loose.tolerance == pytest.approx(1e-3 / level)
    assert (loose.passed, strict.passed) == (True, False)


@pytest.mark.extended("records and checks a run")
@pytest.mark.parametrize("is_former", [True, False], ids=["0.15", "current"])
@pytest.mark.parametrize("mechanism", ["public-goods", "summary"])
@pytest.mark.parametrize(
    ("utilities", "features"),
    [
        ([lambda x: 6 * x**0.93 - 0.5 * x, *KEEN[1:]], 1),
        ([{"theta": [-1, -1], "sigma": [1e4 * s, s]} for s in (2, 3, 5)], 2),
    ],
    ids=["guessed-level", "small-feature"],
)
def test_a_right_stored_run_passes_by_either_rule(utilities, features, mechanism, is_former, tmp_path):
    with pytest.MonkeyPatch.context() as patch:
        if is_former:
            use_former_rules(patch)
        result = run(mechanism, utilities, environment=PUBLIC | {"features": features}, out=tmp_path / "run")
    assert result.passed, result.verdict
    with pytest.MonkeyPatch.context() as patch:
        if is_former:  # only the version that made a run replays it bit for bit
            patch.setattr("vicinal.runner._check.replay.describe_build", lambda: {"versions": "later"})
        assert list_failures(verify_run_directory(tmp_path / "run").lines) == []
    recorded = load_recorded_run(tmp_path / "run").record
    for name in result.parameters.keys() & {"delta"}:
        _, values, _ = recorded.goods(name)
        assert set(values.ravel()) == {result.parameters[name]}


def test_agents_with_the_rules_of_version_0_15_compute_as_it_did(monkeypatch):
    use_former_rules(monkeypatch)
    result = run("public-goods", [lambda x: 6 * x**0.93 - 0.5 * x, *KEEN[1:]])
    assert result.parameters["delta"] == pytest.approx(1.2208074106143975e-06, rel=1e-12)  # as it printed


@pytest.mark.parametrize("mechanism", ["public-goods", "summary"])
def test_a_small_feature_is_right_beside_a_large_one(mechanism):
    result = run(mechanism, BUDGET_AND_HEAT, environment=PUBLIC | {"features": 2})
    assert (result.passed, result.notices) == (True, [])
    assert result.allocation[0] == pytest.approx([1e6, 21], rel=1e-6)


@pytest.mark.parametrize("capacity", [1e6, 1e13])
@pytest.mark.parametrize(
    "utility",
    [lambda s: lambda x: s * log(x) - x, lambda s: lambda x: s**3 * x - x**4 / 4],
    ids=["log", "steep"],
)
def test_an_unused_capacity_does_not_blur_the_shares(utility, capacity):
    peaks = [2.1, 4.3]
    result = run(
        "private-goods", [*map(utility, peaks)], capacities=[capacity], environment={"at_most": True}
    )
    assert (result.passed, result.notices) == (True, [])
    assert [x for (x,) in result.allocation.values()] == pytest.approx(peaks, rel=1e-9)


@pytest.mark.parametrize(
    ("thetas", "sigmas", "key"),
    [
        (
            [[-1], [-0.1], [-0.3]],
            [[-2000.0], [1000.0], [1000.0001]],
            "stopping.scale",
        ),  # wishes nearly cancel
        ([[-0.02, -1]] * 3, [[0.7, 2e15], [0.8, 3e15], [1.8, 1e15]], "mechanism.solver"),  # lost in rounding
    ],
)
def test_a_coarse_level_fails_with_a_setting_that_cures_it(thetas, sigmas, key):
    features = len(sigmas[0])
    utilities = [{"theta": theta, "sigma": sigma} for theta, sigma in zip(thetas, sigmas, strict=True)]
    problem = {"environment": {"features": features}, "warn": lambda text: None}
    coarse = run("public-goods", utilities, **problem)
    (sentence,) = list_coarse_answers(coarse)
    assert sentence.startswith("the level of feature 0 is off by")
    value = json.loads(re.search(f"set {key} = ([^,]+)", sentence)[1])
    cured = run("public-goods", utilities, **problem, overrides={key: value})
    assert (cured.passed, cured.notices) == (True, [])
    assert cured.allocation[0] == pytest.approx(
        -0.5 * np.sum(sigmas, axis=0) / np.sum(thetas, axis=0), rel=1e-3
    )


@pytest.mark.extended(but=["log"])
@pytest.mark.parametrize(
    "falling",
    [lambda x: log(1 + x) - 2 * x, lambda x: 1 - exp(-x) - 3 * x, lambda x: 2 * x - 3 * (exp(x) - 1)],
    ids=["log", "saturating", "growing"],
)
def test_rounding_is_no_peak_of_a_utility_that_only_falls(falling):
    problem = {"capacities": [5], "environment": {"at_most": True}}
    result = run("private-goods", [falling, lambda x: 4 * x - x**2], **problem)
    assert (result.passed, result.notices) == (True, [])
    assert [x for (x,) in result.allocation.values()] == pytest.approx([0, 2])


def test_a_failure_calls_a_good_by_its_name():
    # The water is lost in the rounding of the air.
    utilities = [{"theta": [-0.02, -1], "sigma": [sigma, 2e15]} for sigma in (0.7, 0.8, 1.8)]
    problem = {"capacities": [30, 3e15], "environment": {"names": ["water", "air"]}}
    (sentence,) = list_coarse_answers(run("private-goods", utilities, **problem, warn=lambda text: None))
    assert sentence.startswith("a share of good water is off by")


@pytest.mark.parametrize(
    ("sigmas", "overrides"),
    [((0.1, 0.2, -0.3), {}), ((2, 3, -4.9), {"stopping.tolerance": 0.1})],
    ids=["zero", "stated"],
)
def test_a_level_of_zero_and_a_stated_tolerance_stay_quiet(sigmas, overrides):
    utilities = [{"theta": theta, "sigma": s} for theta, s in zip((-1, -0.1, -0.3), sigmas, strict=True)]
    result = run("public-goods", utilities, overrides=overrides)
    assert (result.passed, result.notices) == (True, [])


@pytest.mark.extended("many runs", but=["0-quadratic-private-goods"])
@pytest.mark.parametrize("mechanism", ["private-goods", "public-goods", "summary", "summary-public"])
@pytest.mark.parametrize("form", ["quadratic", "function", "bundle"])
@pytest.mark.parametrize("seed", range(2))
def test_the_answer_follows_the_units_of_money_and_of_each_good(seed, form, mechanism):
    rng = np.random.default_rng(seed)
    goods_count, is_public = 1 if form == "function" else 2, "public" in mechanism
    money, units = 10 ** rng.uniform(-6, 6), 10 ** rng.uniform(-6, 6, goods_count)
    weights, costs = rng.uniform(1, 4, (2, 3, goods_count))
    if form == "quadratic":  # in the first units, w x - c x^2 / 2
        tables = zip(-0.5 * money * costs / units**2, money * weights / units, strict=True)
        utilities = [{"theta": theta.tolist(), "sigma": sigma.tolist()} for theta, sigma in tables]
        price = ((weights / costs).sum(axis=0) - 3) / (1 / costs).sum(axis=0)
        shares = (weights - price) / costs
    else:  # w log x, less c x for a public good

        def build(w, c):
            return lambda x: money * float(np.sum(w * np.log(x / units) - is_public * c * x / units))

        utilities = list(map(build, weights, costs))
        shares = 3 * weights / weights.sum(axis=0)
    if is_public:
        expected = np.tile(weights.sum(axis=0) / costs.sum(axis=0), (3, 1))
        problem = {"environment": PUBLIC | {"features": goods_count}}
    else:
        expected, problem = shares, {"capacities": (3 * units).tolist(), "environment": {"floor": "none"}}
    result = run(mechanism.removesuffix("-public"), utilities, **problem, warn=lambda text: None)
    assert result.passed, result.verdict
    assert np.array(list(result.allocation.values())) / units == pytest.approx(expected, abs=1e-4)
