"""Test that a run's own checks fail if the outcome is wrong by a few tolerances.

The cases come from the registry, so a new mechanism fails here until ``SENSITIVITY`` describes it. That
table holds plain numbers: if they were read from the results, they would follow a widened tolerance.
"""

from typing import NamedTuple

import pytest

from tests.results.judge.altered_runs import (
    build_scenario,
    build_split_scenario,
    play,
    play_split,
    play_whole,
)
from vicinal.interface import plugins

MECHANISMS = plugins.mechanism_names()
CANNOT_SPLIT = {
    "clearing": "no agent may leave",
    "dynamic-game": "a game needs all of its players",
    "proportional": "only the component of the resource agent has a market",
}
SPLITTING = [name for name in MECHANISMS if name not in CANNOT_SPLIT]
# Errors are this many tolerances large. The margin covers the differences between the checks' scales.
FEW = 8


class Sensitivity(NamedTuple):
    """The relative errors that a run notices."""

    check: str  # the judge's main check
    field: str  # the field of a result that it examines
    judged: float  # its tolerance
    reported: float  # the tolerance for any column of the outcome


APEX = Sensitivity("reports", "utility", 1e-8, 12e-8)  # spending is relative to the budget of 12
FAIR = Sensitivity("prescribed-shares", "allocation", 1e-9, 1e-9)
GOODS = Sensitivity("efficiency", "allocation", 1e-6, 1e-6)
NETWORK = Sensitivity("efficiency", "allocation", 1e-6, 1e-9)
MARKET = Sensitivity("nash-message", "bid", 1e-6, 1e-9)
SENSITIVITY = {
    **dict.fromkeys(("apex-voting", "apex-allocation", "apex-matching"), APEX),
    **dict.fromkeys(("fair", "fair-bayesian", "clarke", "peak-price"), FAIR),
    **dict.fromkeys(("private-goods", "public-goods", "summary"), GOODS),
    **dict.fromkeys(("unicast", "multicast", "linear"), NETWORK),
    **dict.fromkeys(("proportional", "proportional-gossip"), MARKET),
    "proportional-network": Sensitivity("feasibility", "bids", 1e-12, 1e-9),
    "consensus": Sensitivity("efficiency", "value", 1e-6, 1e-6),
    "clearing": Sensitivity("efficiency", "variables", 1e-6, 1e-9),
    "dynamic-game": Sensitivity("prescriptions", "allocation", 1e-12, 1e-12),
    "maxmin": Sensitivity("efficiency", "allocation", 1e-15, 1e-15),
    "trading-post": Sensitivity("best-deviation", "allocation", 1e-9, 1e-9),
}


def list_outcome_fields(run):
    """Return the columns of the declared outcome that hold amounts or money, and not an index."""
    result = next(iter(run.reports.values()))["result"]
    return [
        column.name for column in run.loaded.family.outcome.columns if type(result[column.name]) is not int
    ]


def assert_errors_fail(run, mechanism, agents=None):
    sensitivity = SENSITIVITY[mechanism]
    assert sensitivity.check in run.alter(sensitivity.field, FEW * sensitivity.judged, agents).list_failures()
    fields = list_outcome_fields(run)
    assert fields
    for field in fields:
        assert not run.alter(field, FEW * sensitivity.reported, agents).judge().passed, field


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_an_outcome_that_is_off_by_a_few_tolerances_fails_the_run(mechanism):
    run = play_whole(mechanism)
    assert run.judge().passed
    assert_errors_fail(run, mechanism)


@pytest.mark.parametrize("mechanism", SPLITTING)
def test_one_wrong_component_fails_the_run(mechanism):
    run = play_split(mechanism)
    result = run.judge()
    assert result.passed
    assert len(result.components) == 2
    for component in result.components:
        assert_errors_fail(run, mechanism, component.agents)


# The checks that need the reports of all agents of all components.
NEED_ALL_REPORTS = {
    **{name: {"agreement", "reports"} for name in ("apex-voting", "apex-allocation", "apex-matching")},
    "public-goods": {"taxes"},
    **{name: {"taxes", "shared-capacity"} for name in ("private-goods", "summary")},
    **{
        name: {"proved gap", "feasibility", "taxes", "individual-rationality", "best-deviation"}
        for name in ("unicast", "multicast", "linear")
    },
    "fair": {"feasibility"},
    "fair-bayesian": {"taxes", "feasibility"},
    "clarke": {"efficiency", "feasibility"},
    "maxmin": {"best-deviation", "feasibility"},
    "trading-post": {"efficiency", "best-deviation", "feasibility"},
    "proportional-gossip": {"feasibility", "taxes", "welfare-guarantee"},
    "proportional-network": {"feasibility", "taxes"},
}


@pytest.mark.parametrize("mechanism", SPLITTING)
def test_a_missing_report_fails_no_check_and_passes_none_that_needs_it(mechanism):
    whole = play_split(mechanism).judge()
    partial = play_split(mechanism).without("a2").judge()
    before, after = (
        {check.name for check in each.checks if check.verdict == "pass"} for each in (whole, partial)
    )
    assert partial.passed
    assert before - after == NEED_ALL_REPORTS.get(mechanism, set())
    assert before - after <= {
        check.name for check in partial.checks if check.reason.startswith("a2 took part")
    }


@pytest.mark.parametrize("mechanism", ["unicast", "multicast", "linear"])
def test_a_network_that_lacks_a_report_passes_neither_balance_nor_participation(mechanism):
    run = play_whole(mechanism)
    for each, verdict in ((run, "pass"), (run.without("a2"), "not checked")):
        verdicts = {check.name: check.verdict for check in each.judge().checks}
        assert verdicts["taxes"] == verdicts["individual-rationality"] == verdict


@pytest.mark.parametrize("mechanism", ["proportional-gossip", "proportional-network"])
def test_the_taxes_of_a_complete_market_must_balance_beside_one_that_lacks_a_report(mechanism):
    run = play_split(mechanism)
    assert "complete_tax_sum" not in run.measure()
    assert "taxes" in run.without("a2").alter(SENSITIVITY[mechanism].field, 0.1, ["a3-twin"]).list_failures()


@pytest.mark.extended(but=["apex-matching", "unicast"])
@pytest.mark.parametrize("mechanism", SPLITTING)
def test_a_split_network_gives_the_results_of_its_components_alone(mechanism):
    over_network = play(build_split_scenario(mechanism))
    assert over_network.as_finished().results == play_split(mechanism).as_finished().results


VARIANTS = {
    "price search": ("private-goods", {"mechanism.solver": "price-search"}, "tax", 1e-6),
    "masked sums": ("summary", {"privacy.sums": "masked"}, "tax", 1e-6),
    "asynchronous": ("summary", {"synchrony.mode": "free"}, "tax", 1e-4),
    "VCG for goods": ("private-goods", {"mechanism.payments": "vcg"}, "market_tax", 1e-6),
    "VCG for flows": ("unicast", {"mechanism.payments": "vcg"}, "market_tax", 1e-9),
    "VCG for devices": (
        "clearing",
        {"mechanism.payments": "vcg", "environment.price_cap": 100.0},
        "market_tax",
        1e-7,  # of the largest tax, which is about a hundredth of the turnover
    ),
}


@pytest.mark.parametrize("variant", VARIANTS)
def test_taxes_whose_errors_cancel_fail_the_run(variant):
    mechanism, overrides, field, tolerance = VARIANTS[variant]
    run = play(build_scenario(mechanism), overrides)
    assert run.judge().passed
    error = FEW * tolerance * run.find_largest(field)[1]
    altered = run.add("a1", field, error).add("a2", field, -error)
    assert altered.list_failures() == ["reported-results"]


def test_a_trimmed_value_within_the_range_of_the_inputs_can_fail():
    run = play("consensus-trimmed-12")
    assert run.judge().passed
    assert run.alter("value", FEW * 1e-9).list_failures() == ["reported-results"]


def test_a_belief_that_is_off_by_a_few_tolerances_fails_the_replay():
    run = play_whole("dynamic-game")
    for agent in run.reports:  # the agents must agree on their beliefs
        run = run.add(agent, "beliefs", FEW * 1e-12)
    assert run.list_failures() == ["beliefs", "prescriptions"]
