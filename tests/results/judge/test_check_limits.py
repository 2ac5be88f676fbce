"""Test that no check has a wider limit than intended. A new mechanism fails until ``LIMITS`` describes it."""

import pytest

import vicinal
from tests.results.judge.altered_runs import build_scenario, play, play_split, play_whole
from vicinal.interface import plugins
from vicinal.runner._check.run_checks import verify_run_directory

APEX_LIMITS = {"budget": 1e-9, "feasibility": 1e-8, "reports": 1e-8}
FAIR_LIMITS = {"prescribed-shares": 1e-9, "best-deviation": 1e-9}
GOODS_LIMITS = {"efficiency": 1e-6, "taxes": 1e-6}
NETWORK_LIMITS = {"efficiency": 1e-6, "taxes": 1e-9, "individual-rationality": 1e-9, "best-deviation": 1e-9}
MARKET_LIMITS = dict.fromkeys(("best-deviation", "individual-rationality"), 1e-6)
SINGLE_MARKET_LIMITS = MARKET_LIMITS | dict.fromkeys(("nash-message", "welfare-guarantee"), 1e-6)
# The limit of every check that has a positive one, in the scenarios of ``build_scenario``.
LIMITS = {
    **dict.fromkeys(("apex-voting", "apex-allocation", "apex-matching"), APEX_LIMITS),
    "consensus": {"efficiency": 6e-6},
    "clearing": {
        "efficiency": 1e-6,
        "best-deviation": 1e-6,
        "feasibility": 1e-9,
        "taxes": 1e-10,
        "bills": 1e-10,
    },
    "dynamic-game": {"equilibrium": 1.6e-5, "best-deviation": 1.6e-5, "beliefs": 1e-12},
    "fair": FAIR_LIMITS | {"individual-rationality": 1e-9, "feasibility": 1e-9},
    "fair-bayesian": FAIR_LIMITS | {"taxes": 1e-9, "feasibility": 1e-9},
    "clarke": FAIR_LIMITS | {"efficiency": 1e-9, "individual-rationality": 1e-9, "feasibility": 1e-9},
    "peak-price": FAIR_LIMITS | {"individual-rationality": 1e-9},
    "private-goods": GOODS_LIMITS,
    "public-goods": GOODS_LIMITS | {"efficiency": 2.7e-6, "taxes": 2.7e-6},
    "summary": GOODS_LIMITS,
    "maxmin": {"feasibility": 1e-12},
    **dict.fromkeys(("unicast", "multicast", "linear"), NETWORK_LIMITS | {"proved gap": 4e-11}),
    "proportional": SINGLE_MARKET_LIMITS | {"feasibility": 1e-12, "taxes": 1e-12},
    "proportional-gossip": SINGLE_MARKET_LIMITS | {"feasibility": 1e-12, "taxes": 1e-12},
    "proportional-network": MARKET_LIMITS | {"feasibility": 1e-12, "taxes": 1e-12},
    "trading-post": {"efficiency": 1e-6, "best-deviation": 1e-6, "feasibility": 1e-12, "budgets": 1e-9},
}


def assert_limits(checks, expected, *, complete=False):
    limits = {check.name: check.tolerance for check in checks if check.tolerance}
    if not complete:
        limits = {name: limits[name] for name in expected}
    # Some limits depend on the outcome, so only their size is compared.
    assert limits == pytest.approx(expected, rel=0.5, abs=0.0)


@pytest.mark.parametrize("mechanism", plugins.mechanism_names())
def test_the_limits_of_a_run(mechanism):
    assert_limits(play_whole(mechanism).judge().checks, LIMITS[mechanism], complete=True)


@pytest.mark.parametrize(
    ("mechanism", "overrides", "expected"),
    [
        (
            "apex-voting",
            {
                "mechanism.rounds": 100,
                "mechanism.rule": "steady",
                "mechanism.lag": 1,
                "environment.scores.a3": [6.0, 0.0],
            },
            {"certificate": 0.25, "tally": 1e-8},
        ),
        ("apex-allocation", {"environment.scores.a2": [10.0, 0.0, 0.0, 7.0]}, {"equal-treatment": 1e-6}),
        (
            "maxmin",
            {"environment.needs.a1": {"l1": 2.0, "l2": 1.0}},
            {"efficiency": 1e-9, "best-deviation": 1e-9},
        ),
        ("summary", {"mechanism.solver": "price-search"}, {"optimality": 1e-6}),
        ("summary", {"mechanism.payments": "vcg"}, {"vcg-payoffs": 1e-6, "imbalance": 1e-10}),
    ],
    ids=["votes", "identical agents", "dominant shares", "price search", "VCG"],
)
def test_the_limits_of_checks_that_need_a_setting(mechanism, overrides, expected):
    assert_limits(play(build_scenario(mechanism), overrides).judge().checks, expected)


def test_the_limit_of_a_vote_by_total_scores():
    scenario = build_scenario("apex-voting") | {"mechanism": {"name": "apex-voting", "rule": "total"}}
    assert_limits(play(scenario).judge().checks, {"efficiency": 4e-11}, complete=True)


def test_the_limits_of_sharing_between_unequal_agents():
    expected = dict.fromkeys(("best-deviation", "feasibility"), 1e-7)
    assert_limits(play("fair-unequal-3").judge().checks, expected)


def test_the_limit_of_a_shared_capacity():
    assert_limits(play_split("summary").judge().checks, {"shared-capacity": 1e-6})


@pytest.mark.parametrize(
    ("mechanism", "expected"),
    [
        ("consensus", {"feasibility": 1e-12}),
        (
            "private-goods",
            {"central-solver": 1e-6, "efficiency": 1e-6, "best-deviation": 1e-9, "taxes": 1e-6},
        ),
        ("unicast", {"recorded-taxes": 1e-6, "efficiency": 1e-6, "best-deviation": 1e-9, "taxes": 1e-9}),
    ],
)
def test_the_limits_of_checks_that_need_the_stored_run(mechanism, expected, tmp_path):
    pytest.importorskip("cvxpy", reason="the convex program of `vicinal check`")
    vicinal.run(build_scenario(mechanism), lockstep=True, plot=False, out=tmp_path / "run")
    assert_limits(verify_run_directory(tmp_path / "run").lines, expected)
