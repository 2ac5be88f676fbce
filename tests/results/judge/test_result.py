"""Test how a result is built from reports and numbers, what its verdict is, and how it is stored."""

import json
import math
from dataclasses import replace
from pathlib import Path

import pytest

from tests.results.judge.altered_runs import play_whole
from tests.results.judge.made_up_runs import Echo, judge_numbers, load, make_up_run
from tests.runner.records import build_record
from tests.runner.results import result_of
from vicinal._functions.result_keys import EXPECTED_CHECK
from vicinal._results.judge.finite_numbers import describe_not_finite_number
from vicinal._results.judge.result import Result, result_from_json
from vicinal._results.judge.verdict_summary import (
    list_gap_notices,
    summarise_stored_verdict,
    summarise_verdict,
)
from vicinal.errors import RunFailed, UserError
from vicinal.interface._default_evaluation import CLAIM_CHECKS, NO_OPTIMUM
from vicinal.interface._run_data.component import Component
from vicinal.interface.checks import Check, measured, unchecked
from vicinal.interface.outcome import Column, OutcomeSpec

FREE = "synchrony.mode=free"
STRANDED = {"components": [Component(("x", "y"), (), 1, None, None, "too few")]}


class Voting(Echo):
    agreed = ("play_rounds", "winner")


class Uncounted(Echo):
    agreed = ()


class Paying(Echo):
    outcome = OutcomeSpec(allocation=None, payment=Column("tax", "taxes"))

    def quantities(self, found):
        return ()


class Plotted(Echo):
    outcome = Paying.outcome


class JudgingAnew(Paying):
    def judge(self, run):
        return {}


class WithoutOptimum(Echo):
    def checks(self, found):
        return [measured("own", 0.0, 0.0, ""), unchecked("efficiency", NO_OPTIMUM)]


class Unfair(Echo):
    def checks(self, found):
        return [Check("fair", "fail", None, None, "nobody may envy another")]


def store(result):
    return json.loads(json.dumps(result.as_dict()))


@pytest.mark.extended(only=["overrides2-winner"])
@pytest.mark.parametrize(("overrides", "field"), [((), "play_rounds"), ((), "winner"), ((FREE,), "winner")])
def test_agents_that_differ_in_an_agreed_field_fail_the_run(overrides, field):
    run = make_up_run(Voting, *overrides, play_rounds=5, winner=5)
    with pytest.raises(RunFailed, match=field):
        run.with_fields("b", **{field: 7}).judge()


def test_a_failed_check_without_a_tolerance_gives_its_reason():
    assert make_up_run(Unfair).judge().verdict == "fair, nobody may envy another"


def test_the_rounds_of_play_come_from_the_judge_or_else_the_slowest_agent():
    run = make_up_run(Echo, FREE, play_rounds=5).with_fields("b", play_rounds=7)
    assert run.judge().play_rounds == 7
    assert run.with_fields("a", numbers={"play_rounds": 3}).judge().play_rounds == 3
    assert make_up_run(Uncounted, satisfied=True, agents=3, diameter=2).judge().play_rounds == 0


def test_values_from_before_the_run_join_the_numbers():
    assert make_up_run(numbers={"late": 1}).judge(foreseen={"early": 2}).numbers == {"late": 1, "early": 2}


def test_a_declared_column_is_required_unless_a_subclass_judges_anew():
    assert make_up_run(Paying, tax=2.0).judge().taxes == dict.fromkeys("abc", 2.0)
    assert make_up_run(JudgingAnew).judge().passed
    with pytest.raises(UserError, match="'tax'"):
        make_up_run(Paying).judge()


@pytest.mark.parametrize(("name", "value"), [("agents", 4), ("passed", True), ("checks", [])])
def test_a_number_that_the_result_would_hide_is_refused(name, value):
    assert judge_numbers(agents=3).agents == 3
    with pytest.raises(UserError, match=name):
        judge_numbers(**{name: value})


def test_a_number_named_report_does_not_hide_the_method():
    result = judge_numbers(report=7)
    assert (result.numbers["report"], Result.report(result)) == (7, result.report())


def test_a_count_of_one_is_singular_and_a_count_of_none_is_left_out():
    failed = judge_numbers(verdicts={"x": "fail"})
    assert "converge" not in failed.verdict
    single = replace(failed, agents=1, rounds=1, stopped_unsatisfied=1)
    assert single.verdict == f"{failed.verdict}; 1 agent did not converge"
    assert ": 1 agent, 1 round, " in repr(single)


def test_a_missing_attribute_is_named_even_behind_a_property():
    result = result_of()
    del result.numbers["tolerance"]
    assert not hasattr(result, "tolerance")
    with pytest.raises(AttributeError, match="tolerance"):
        _ = result.checks


def test_the_judge_s_reason_for_a_stall_comes_before_the_agents():
    result = make_up_run(stalled="slow", numbers={"stalled": "a cycle"}).judge()
    assert (result.stalled, result.numbers) == ("a cycle", {})


def test_a_number_named_stalled_neither_is_nor_hides_a_stall():
    result = judge_numbers(stalled=3)
    for each in (result, result_from_json(Path("result.json"), store(result), load())):
        assert (each.stalled, each.numbers, each.passed) == (None, {"stalled": 3}, True)
    assert make_up_run(stalled="slow", numbers={"stalled": 3}).judge().stalled == "slow"


@pytest.mark.parametrize(
    ("failed", "changes", "is_unconverged", "misses_only_tolerance"),
    [
        ([EXPECTED_CHECK], {}, True, True),
        ([EXPECTED_CHECK, "other"], {}, False, False),
        ([EXPECTED_CHECK], {"stopped_unsatisfied": 1}, True, False),
        ([EXPECTED_CHECK], {"stalled": "slow"}, False, False),
        ([EXPECTED_CHECK], STRANDED, False, False),
        (
            [],
            {"numbers": {"verdicts": {EXPECTED_CHECK: "fail"}}},
            False,
            False,
        ),  # a user's check of that name
        ([], {"stopped_unsatisfied": 1, "stalled": "slow"}, False, False),
        ([], {"stopped_unsatisfied": 1, **STRANDED}, False, False),
        ([], STRANDED, False, False),
    ],
)
def test_a_failed_run_is_unconverged_only_if_it_ended_in_order(
    failed, changes, is_unconverged, misses_only_tolerance
):
    result = replace(judge_numbers(verdicts=dict.fromkeys(failed, "fail"), worst_agent="a"), **changes)
    assert (result.passed, result._is_unconverged) == (False, is_unconverged)
    assert result._misses_only_tolerance == misses_only_tolerance
    assert ("2 agents" in result.verdict) == bool(result.stranded)


@pytest.mark.parametrize(
    ("tolerance", "share", "is_negative"), [(0.01, -0.9, False), (0.01, -1.1, True), (0.0, 0.0, False)]
)
def test_a_share_is_negative_beyond_the_tolerance_of_the_largest(tolerance, share, is_negative):
    result = result_of(2, allocation={"n00": [100.0], "n01": [share]}, tolerance=tolerance)
    assert ("negative" in repr(result)) == is_negative


def test_a_result_without_a_network_has_the_counts_of_its_component():
    result = Result.of_play("summary", Component(tuple("abc"), (), 0, 2, 9, None), {"play_rounds": 5}, {})
    assert (result.agents, result.diameter, result.rounds, result.stopped_in_round) == (3, 2, 9, 8)


def test_a_stored_result_opens_unchanged():
    result = replace(judge_numbers(total=3.0), presentation={"units": {"money": "EUR"}}, nodes={"a": 1})
    stored = store(result)
    assert [key for key in stored if key.startswith("_") or key == "nodes"] == []
    opened = result_from_json(Path("result.json"), stored, load())
    assert (opened, opened.presentation) == (result, result.presentation)


@pytest.mark.parametrize("metrics", [{}, {"presentation": 3}, {"notices": 3}], ids=str)
def test_a_result_of_version_0_1_gets_an_outcome_table_and_keeps_its_metrics(metrics):
    run = play_whole("clarke")
    result = run.judge()
    stored = store(result)
    del stored["presentation"], stored["notices"]
    opened = result_from_json(Path("result.json"), stored | metrics, run.loaded)
    assert (opened.outcome_table, opened.notices) == (result.outcome_table, [])
    assert opened.numbers == result.numbers | metrics


def test_a_mechanism_that_declares_no_outcome_has_no_table():
    assert judge_numbers().outcome_table is None


@pytest.mark.parametrize(
    ("verdicts", "state", "gaps"),
    [
        (["pass", "shown"], "kept", 0),
        (["pass", "not checked"], "partial", 1),
        (["shown", "not checked"], "unchecked", 1),
        (["fail", "not checked"], "broken", 0),
    ],
)
def test_a_result_and_its_file_have_the_same_state(verdicts, state, gaps):
    result = judge_numbers(verdicts=dict(zip("xy", verdicts, strict=True)))
    result.notices.extend(list_gap_notices(result))
    assert (summarise_verdict(result).state, len(result.notices)) == (state, gaps)
    assert summarise_stored_verdict(store(result)) == summarise_verdict(result)


def test_a_stored_pass_without_a_list_of_checks_is_a_pass():
    assert summarise_stored_verdict({"kept_promise": True}).state == "kept"


def test_undecided_checks_that_the_user_did_not_ask_for_leave_a_full_pass():
    for result in (judge_numbers(WithoutOptimum), play_whole("apex-voting").judge()):
        assert "not checked" in [check.verdict for check in result.checks]
        assert summarise_verdict(result).state == "kept"


def test_a_number_that_is_not_finite_is_traced_to_its_agent():
    numbers = {"welfare": math.nan, "allocation": {"a": [1.0], "b": [2.0, math.inf]}}
    assert "allocation of b = inf" in describe_not_finite_number(numbers)


def test_measurements_can_be_plotted_although_the_judge_returns_every_column():
    run = make_up_run(Plotted, tax=2.0, numbers={"taxes": dict.fromkeys("abc", 2.0)})
    result = run.judge(record=build_record("abc", [0], {"heat": [[1.0, 2.0, 3.0]]}))
    assert "heat" in [quantity.name for quantity in result.quantities]


def test_a_result_for_display_uses_the_stored_stand_in_and_imports_no_mechanism(monkeypatch):
    stored = store(judge_numbers()) | {"mechanism": "uninstalled:Mechanism"}
    stand_in = Echo()
    monkeypatch.setattr(type(load()), "_placeholder_mechanism", stand_in)
    assert result_from_json(Path("result.json"), stored, load()).family is stand_in


def test_an_undecided_claim_is_a_gap_beside_bundled_checks():
    result = play_whole("apex-voting").judge()
    result.numbers[CLAIM_CHECKS] = [unchecked("envy", "no utilities").as_dict()]
    assert ["envy" in notice for notice in list_gap_notices(result)] == [True]
