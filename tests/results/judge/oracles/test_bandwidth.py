"""The numbers of max-min sharing and of the trading post in special cases, worked out by hand."""

from dataclasses import replace

import pytest

from tests.results.judge.altered_runs import build_scenario, play, play_whole
from tests.results.judge.oracles.comparing import AGENTS, assert_close, assert_numbers, find_check
from tests.runner.records import build_record
from vicinal.mechanisms.maxmin._evaluation import judge as maxmin_judge
from vicinal.mechanisms.trading._evaluation.judge import INFINITE_GAIN

# Every agent can reach both links.
HOSTED = {
    "topology": {"edges": [[i, j] for i in AGENTS for j in AGENTS if i < j]},
    "environment.hosted": True,
}
COEFFICIENTS = {"environment.needs.a1": {"l1": 2.0, "l2": 1.0}}


@pytest.mark.parametrize(
    ("overrides", "slope", "gain"),
    [({}, 1.0, 3.0), (COEFFICIENTS, 1.0, 3.0 / 13.0), (COEFFICIENTS, -1.0, 0.0)],
)
def test_a_rule_that_rewards_an_extra_link_is_found_out(overrides, slope, gain, monkeypatch):
    def allocate(game, reports):
        return {i: 10.0 + slope * k * len(reports[i][i]) for k, i in enumerate(AGENTS, 1)}

    # Agent a4 lacks its own link, so no amount is of use to it, and a3 gains most.
    run = play(build_scenario("maxmin"), HOSTED | overrides).with_fields(["a4"], reports={"a4": ()})
    monkeypatch.setattr(maxmin_judge, "allocate_from_claims", allocate)
    assert run.measure()["gain"] == pytest.approx(gain)


def test_a_gain_that_was_found_fails_although_a_report_is_missing():
    result = play_whole("maxmin").without("a2").judge()
    result.numbers["gain"] = 0.5
    assert find_check(result, "best-deviation").verdict == "fail"


@pytest.mark.parametrize("mechanism", ["maxmin", "trading-post"])
def test_agents_that_lost_a_link_do_not_count_for_the_welfare(mechanism):
    event = {"kind": "leave", "at": 0.0, "agents": ["l2"]}
    run = play(build_scenario(mechanism), {"environment.links.l1": 8.0, "faults.event": [event]})
    assert_numbers(run.judge(), welfare=4.0, optimal_welfare=4.0)


@pytest.mark.parametrize(
    ("rho", "overrides", "matter"),
    [(0.0, COEFFICIENTS, False), (-1.0, COEFFICIENTS, True), (-1.0, {}, False)],
)
def test_when_the_costs_of_bids_depend_on_declared_coefficients(rho, overrides, matter):
    run = play_whole("trading-post").under(
        build_scenario("trading-post"), {"mechanism.rho": rho, **overrides}
    )
    assert run.measure().get("declared_coefficients", False) == matter


def test_asynchronous_amounts_follow_from_the_last_bids():
    numbers = play_whole("trading-post").add("a2", "allocation", 0.5).measure(free=True)
    assert_close(numbers["allocation"], {"a1": 0.25, "a2": 0.375, "a3": 0.375, "a4": 0.75})


@pytest.mark.parametrize(("amount", "regret"), [(0.25, 0.5), (0.0, INFINITE_GAIN)])
def test_without_all_bids_the_regret_rests_on_what_the_agents_could_buy(amount, regret):
    run = play_whole("trading-post").without("a2").with_fields(["a3"], allocation=(amount,), could=0.375)
    assert run.measure()["regret"] == regret


@pytest.mark.parametrize(("free", "overshoot"), [(False, 0.5), (True, 0.0)])
def test_every_piece_of_a_long_record_counts_for_the_overshoot_in_rounds(free, overshoot):
    pieces = [build_record(AGENTS, [k], {"allocation": [[x] * 4]}) for k, x in enumerate([0.25, 0.5, 0.25])]
    record = replace(pieces[0], _read_pieces=lambda: iter(pieces))
    assert_close(play_whole("trading-post").measure(record, free=free)["overshoot"], overshoot)
