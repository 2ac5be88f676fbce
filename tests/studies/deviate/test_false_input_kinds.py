"""Test the false inputs beyond single floats, in the search and in the conformance kit."""

import functools
import json
import logging
import random
import signal
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

import vicinal
from tests.studies.deviate import textbook, unguarded
from vicinal._cli.entry_point import main
from vicinal._cli.exit_handling import raise_on_sigterm
from vicinal._studies.deviate import input_trials
from vicinal.errors import Interrupted
from vicinal.interface._false_inputs.input_domain import breaks_ranking, has_foreign_sign, has_several_fields
from vicinal.interface._false_inputs.input_reshaping import reshape_input
from vicinal.mechanisms.testing import check_claims, check_scenario
from vicinal.topologies._python_api.from_python import scenario_from_arguments

PATH = [("a", "b"), ("b", "c")]
BIDS = {"a": [10.0, 10.0, 10.0], "b": [8.0, 8.0, 1.0], "c": [1.0, 1.0, 0.0]}
VALUES = {"a": 1.0, "b": 2.0, "c": 6.0}
BALLOTS = {"a": list("BACD"), "b": list("ABCD"), "c": list("ABCD")}


def load(mechanism, private):
    return scenario_from_arguments(PATH, agent=mechanism, private=private)


def search(mechanism, private, runs=None):
    return vicinal.search_false_inputs(load(mechanism, private), ["a"], runs)[0]


@pytest.mark.extended("a whole search; the core reduces demand in a game whose payoffs are formulas")
def test_the_search_finds_demand_reduction():
    found = search(textbook.FallingBids, BIDS)
    assert (found.gain, found.relative_gain, found.input) == (3, 0.5, {"value": [10, 0, 0]})


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("seed", range(3))
def test_the_search_finds_the_best_number_of_units_in_a_random_auction(seed):
    rng = random.Random(seed)
    bids = {
        i: sorted((rng.uniform(1, top) for _ in range(3)), reverse=True)
        for i, top in zip("abc", (20, 9, 9), strict=True)
    }
    rivals = sorted(bids["b"] + bids["c"], reverse=True)
    payoffs = [sum(bids["a"][:units]) - units * rivals[3 - units] for units in range(4)]
    ranked = sorted(bids["a"] + rivals, reverse=True)
    honest = sum(bid - ranked[3] for bid in bids["a"] if bid > ranked[3])
    assert search(textbook.FallingBids, bids).gain == pytest.approx(max(payoffs) - honest)


@pytest.mark.vicinal_unchecked
def test_a_stated_limit_holds_and_says_what_it_left_out(caplog):
    found = search(textbook.FallingBids, BIDS, runs=5)
    assert (found.runs, found.pays) == (5, False)
    assert "not checked: the limit of 5 runs left none for a to reorder" in caplog.text


@pytest.mark.extended(but=["str"])
@pytest.mark.parametrize("name", [str, "ABCD".index])
def test_the_search_buries_a_rival_in_a_ranking_of_words_or_numbers(name):
    found = search(textbook.Borda, {i: list(map(name, ballot)) for i, ballot in BALLOTS.items()})
    assert (found.gain, found.input) == (1, {"value": list(map(name, "BCDA"))})


def test_any_exception_from_a_false_input_makes_it_unusable():
    found = search(unguarded.FragileOptimum, BIDS)
    assert found.skipped
    assert not found.pays  # every lie that pays ends in 0


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("in_thread", [False, True])
def test_an_endless_trial_is_cut_off_and_unusable(in_thread, monkeypatch, caplog):
    monkeypatch.setattr(input_trials, "MIN_CUT_OFF_SECONDS", 0.2)
    monkeypatch.setattr(input_trials, "CUT_OFF_FACTOR", 1)
    arguments = (unguarded.Packs, {"a": 5.0, "b": 2.0, "c": 3.0})
    with ThreadPoolExecutor(1) as pool:
        found = pool.submit(search, *arguments).result() if in_thread else search(*arguments)
    assert found.skipped
    assert found.usable_runs
    assert not found.pays
    assert caplog.text.count("a reports value = -") == 1


def test_a_lie_with_a_foreign_sign_comes_with_the_best_without(tmp_path, capsys):
    values = {"a": 14.0, "b": 10.0, "c": 6.0}
    scenario = {"topology": {"edges": PATH}, "environment": {"values": values}}
    (tmp_path / "shares.json").write_text(
        json.dumps(scenario | {"mechanism": {"name": f"{unguarded.__name__}:Shares"}})
    )
    assert main(["deviate", str(tmp_path / "shares.json"), "--search", "--agent", "a"]) == 0
    first, notice, _ = capsys.readouterr().out.splitlines()
    assert "a gains 9.6 (114 %) with value = -4" in first
    # Without a negative report, a can at best save its whole payment, 12 * 14 / 30.
    assert "no true input has the sign of value = -4; without it, a gains 5.6 with" in notice


@pytest.mark.vicinal_unchecked
def test_a_search_without_a_usable_run_logs_that_nothing_was_checked(caplog):
    vicinal.search_false_inputs("convex-street-3", ["house"])
    assert "not checked: no false input was usable" in caplog.text


@pytest.mark.extended(only=["Borda-private1-a gains 1 with value = [B, C, D, A]"])
@pytest.mark.parametrize(
    ("mechanism", "private", "reason"),
    [
        (textbook.FirstPriceInCents, {"a": 100, "b": 40, "c": 20}, "a gains 60 with value = 40"),
        (textbook.Borda, BALLOTS, "a gains 1 with value = [B, C, D, A]"),
    ],
)
def test_the_kit_finds_lies_that_scaling_floats_misses(mechanism, private, reason):
    finding = check_scenario(load(mechanism, private), storms=0)["no profitable misreport"]
    assert (finding.broken, finding.reason) == (True, reason)


def bid_for(room):
    return {i: {"value": value, "room": room} for i, value in zip("abc", (10.0, 7.0, 2.0), strict=True)}


@pytest.mark.vicinal_unchecked
def test_the_kit_gives_no_verdict_on_a_field_that_may_be_public(caplog):
    with caplog.at_level(logging.WARNING):
        finding = check_scenario(load(unguarded.RoomAuction, bid_for(1)), storms=0)["no lie pays"]
    assert not finding.broken
    assert finding.reason.startswith("not checked: a gains 7 with room = 0, if that can be misreported")
    assert finding.reason in caplog.text


@pytest.mark.parametrize(
    ("entry", "may_be_public"),
    [
        ([10, 3], True),
        ([10.0, 3.0], True),
        ([2, 0, 1], False),
        (["x", "y"], False),
        ([10], False),
        (10, False),
    ],
)
def test_the_numbers_of_a_list_may_be_public_unless_they_are_a_ranking(entry, may_be_public):
    assert has_several_fields(entry) is may_be_public


def test_a_list_of_words_stays_in_a_record_with_numbers():
    assert not search(unguarded.RoomAuction, bid_for(["north", "upstairs"])).pays
    student = {"side": "student", "ranking": ["x", "y"]}
    assert student | {"ranking": ["y", "x"]} in reshape_input(student, [student])


def test_the_kit_accepts_a_misreport_that_is_an_array():
    assert not check_scenario(load(unguarded.ArrayBids, BIDS), storms=0)["no lie pays"].broken


@pytest.mark.vicinal_unchecked
def test_the_kit_says_so_if_no_report_was_changed(caplog):
    with caplog.at_level(logging.WARNING):
        finding = check_scenario(load(unguarded.FixedCents, {"a": 100, "b": 40, "c": 20}), storms=0)[
            "no lie pays"
        ]
    assert (finding.number, finding.broken) == (0, False)
    assert "holds" not in str(finding)
    assert "not checked: no report of a was changed" in finding.reason
    assert finding.reason in caplog.text


@pytest.mark.extended(but=["SerialDictatorship-False"])
@pytest.mark.parametrize(
    ("mechanism", "broken"), [(textbook.SerialDictatorship, False), (unguarded.DictatorshipWithFee, True)]
)
def test_pareto_efficiency_assumes_money_only_if_somebody_pays(mechanism, broken):
    scores = {"a": [6.0, 5.0, 1.0], "b": [9.0, 2.0, 1.0], "c": [3.0, 2.0, 4.0]}
    finding = check_claims(load(mechanism, scores))["pareto-efficiency"]
    assert finding.number is not None
    assert finding.broken == broken


def test_words_and_truth_values_change_only_as_a_whole_input():
    assert reshape_input("tea", ["tea", "milk", "milk"]) == ["milk"]
    assert reshape_input([True, False], []) == [[False, False], [True, True]]
    assert reshape_input({"side": "buy", "firm": True}, [{"side": "sell", "firm": False}]) == []


def test_a_ranking_is_cut_short_only_if_true_ones_differ_in_length():
    assert ["x"] not in reshape_input(["x", "y"], [["x", "y"], ["y", "x"]])
    assert ["x"] in reshape_input(["x", "y"], [["x", "y"], ["y"]])


def test_signs_and_rankings_are_judged_by_the_true_values_under_the_same_key():
    true = [{"cost": -1.0, "place": -2.0, "order": [0, 1]}, {"cost": -3.0, "place": 2.0, "order": [1, 0]}]
    assert not has_foreign_sign({"cost": 0.0, "place": 9.0}, true)
    assert has_foreign_sign({"cost": 1.0, "place": 9.0}, true)
    assert breaks_ranking({"order": [0, 0]}, true)
    assert not breaks_ranking({"order": [1, 0]}, true)
    assert not breaks_ranking([3, 0, 0], [[3, 2, 1], [3, 2, 1]])


@pytest.mark.extended("takes over a quarter of a second")
def test_a_report_on_which_the_mechanism_exits_is_unusable():
    assert not check_scenario(load(unguarded.Exits, VALUES), storms=0).broken
    found = search(unguarded.Exits, VALUES)
    assert 0 < found.usable_runs < found.runs


def test_sigterm_inside_a_mechanism_ends_the_search_of_a_command():
    with raise_on_sigterm(), pytest.raises(Interrupted):
        search(unguarded.Terminated, VALUES)


def exit_once(number, frame):
    signal.signal(number, signal.SIG_IGN)
    sys.exit("terminated")


def exit_without_arguments(number, frame):
    del number, frame
    sys.exit("terminated")


@pytest.mark.extended(but=["exit_once"])
@pytest.mark.parametrize(
    "handler",
    [exit_once, exit_without_arguments, functools.partial(lambda text, *_: sys.exit(text), "terminated")],
)
def test_a_programs_own_signal_handler_can_exit_during_the_search(handler):
    before = signal.signal(signal.SIGTERM, handler)
    try:
        with pytest.raises(SystemExit, match="terminated"):
            search(unguarded.Terminated, VALUES)
    finally:
        signal.signal(signal.SIGTERM, before)
