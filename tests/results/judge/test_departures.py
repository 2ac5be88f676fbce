"""Test the verdicts of ``run`` and ``check`` when agents depart or the network splits."""

import json
import shutil
from dataclasses import replace
from functools import cache
from pathlib import Path

import pytest
from pydantic import create_model

import vicinal
from tests.results.judge import sales
from tests.results.judge.altered_runs import build_split_scenario, play_apart
from tests.results.judge.faulty_runs import (
    LATENCY,
    MECHANISMS,
    add_up_overuse,
    assert_check_agrees,
    crash,
    get_subject,
    leave,
    list_names,
    read_results,
)
from tests.unrendered import skip_rendering
from vicinal._results.judge.run_loading import load_recorded_run
from vicinal._results.judge.split_runs import restrict_run_to_agents
from vicinal._results.judge.verdict_summary import summarise_stored_verdict, summarise_verdict
from vicinal._results.record.measurements.parquet import read_record
from vicinal.errors import RunFailed, UserError
from vicinal.interface import plugins
from vicinal.interface.legend import Legend, Link
from vicinal.mechanisms.maxmin.mechanism import Maxmin
from vicinal.runner._check.run_checks import final_report_checks, run_all_checks, verify_run_directory
from vicinal.topologies import ScenarioError


@cache
def run_undisturbed(subject):
    return subject.run([])


def in_last_round(subject):
    """Return a time at which the agents have sent their last messages, but not yet received the others'."""
    return (run_undisturbed(subject).rounds - 0.5) * LATENCY


SITUATIONS = {
    "down at the start": lambda subject: [subject.remove(subject.agent)],
    "down midway": lambda subject: [subject.remove(subject.agent, in_last_round(subject) / 2)],
    "down before its report": lambda subject: [subject.remove(subject.agent, in_last_round(subject))],
    "leaves": lambda subject: [leave(subject.agent, in_last_round(subject) / 2)],
    "leaves with its result": lambda subject: [leave(subject.agent, in_last_round(subject) + LATENCY)],
    "alone": lambda subject: subject.isolate(subject.agent),
    "provider lost": lambda subject: [subject.remove(subject.provider, in_last_round(subject) / 2)],
    "split": lambda subject: [subject.split],
}
# In these situations no component can run the mechanism.
WITHOUT_RESULT = {
    "dynamic-game": {"down at the start", "down midway", "leaves", "alone", "provider lost"},
    "proportional": {"provider lost", "split"},
}
NEGLIGIBLE_OVERUSE = 1e-4  # a hundred times the default stopping tolerance


def find_check(result, name):
    return next(check for check in result.checks if check.name == name)


def names_separate_decisions(result):
    return any("components, and each has" in notice for notice in result.notices)


@pytest.mark.extended(but=["ClaimedSale-split"])
@pytest.mark.parametrize("situation", SITUATIONS)
@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_run_and_check_give_one_true_verdict(mechanism, situation, tmp_path, monkeypatch):
    subject = get_subject(mechanism)
    events = SITUATIONS[situation](subject)
    out = tmp_path / "run"
    if not subject.tolerated and situation != "split":
        with pytest.raises(ScenarioError, match="removed permanently"):
            subject.run(events)
        return
    if situation in WITHOUT_RESULT.get(mechanism, ()):
        with pytest.raises(RunFailed):
            subject.run(events, out=out)
        with pytest.raises(UserError, match="did not end"):
            verify_run_directory(out)
        return

    if mechanism not in ("summary", "ClaimedSale") or situation != "split":
        skip_rendering(monkeypatch)
    result = subject.run(events, out=out, plot=True)
    assert_check_agrees(result)
    assert (out / "convergence.png").exists() or not len(read_record(out))
    assert not any("not checked: " in notice for notice in result.notices)
    if add_up_overuse(subject.sections, read_results(result)) > NEGLIGIBLE_OVERUSE:
        assert names_separate_decisions(result)
        assert not result.passed or mechanism in ("Budgeting", "apex-voting")  # these have no capacity
    else:
        assert not list_names(result.checks, "fail")
    if situation == "down before its report":
        assert result.components[0].unheard == (subject.agent,)
        usual = list_names(run_undisturbed(subject).checks, "pass")
        assert usual <= list_names(result.checks, "pass", "not checked")


@pytest.mark.extended(only=["0.0-unheard1-not checked"])
@pytest.mark.parametrize(
    ("floor", "unheard", "verdict"),
    [
        (0.0, ["a3"], "fail"),  # the other shares already exceed the capacity
        (0.0, ["a1", "a2", "a3", "a1-twin", "a2-twin", "a3-twin"], "not checked"),
        (-9.0, ["a3"], "not checked"),  # a3 might have sold the excess
        (None, ["a3"], "not checked"),
    ],
)
def test_an_overuse_fails_if_no_missing_share_can_offset_it(floor, unheard, verdict):
    scenario = build_split_scenario("summary")
    del scenario["recovery"]["capacity"]
    scenario["environment"]["floor"] = floor
    run = play_apart(scenario)
    for agent in unheard:
        run = run.without(agent)
    assert find_check(run.judge(), "shared-capacity").verdict == verdict


@pytest.mark.extended(but=["3.0-fail"])
@pytest.mark.parametrize(("fee", "verdict"), [(1.0, "not checked"), (3.0, "fail")])
def test_a_known_loss_fails_although_a_result_is_missing(fee, verdict):
    """The winner values the item at 9, and pays 7 and the fee."""
    subject = get_subject("ClaimedSale")
    result = subject.run([crash("a1", in_last_round(subject))], overrides={"mechanism.fee": fee})
    assert find_check(result, "individual-rationality").verdict == verdict
    assert find_check(result, "feasibility").reason == "a1 took part but reported no result"


def test_the_verdict_names_a_missing_result_in_words_that_fail_no_strict_test(tmp_path):
    subject = get_subject("Sale")
    result = subject.run([crash("a4", in_last_round(subject))], out=tmp_path / "run")
    verdict = summarise_verdict(result)
    assert str(verdict) == "finished, not checked (efficiency: a4 took part but reported no result)"
    stored = json.loads((tmp_path / "run" / "result.json").read_text())
    assert summarise_stored_verdict(stored) == verdict
    assert [check.pop("lacks_result") for check in stored["laws"] if "lacks_result" in check] == [True]
    assert summarise_stored_verdict(stored) == verdict  # as version 0.21 has stored it
    assert result.optimal_allocation == {"a1": [0.0], "a2": [0.0], "a3": [0.0]}  # a4 has rightly won


def test_the_figures_of_one_component_are_labelled():
    vote, supply = (play_apart(build_split_scenario(name)).judge() for name in ("apex-voting", "fair"))
    assert vote.outcome_summary[0].endswith("(component of a1)")
    assert find_check(vote, "agreement").statement == "all agents of a component used the same bids"
    assert "(component of a1)" in find_check(supply, "peak").reason


@pytest.mark.parametrize("mechanism", ["summary", "maxmin"])
def test_components_with_their_own_capacities_get_no_notice(mechanism):
    assert play_apart(build_split_scenario(mechanism)).judge().notices == []


class OwnMaxmin(Maxmin):
    name = f"{__name__}:OwnMaxmin"
    section = create_model("OwnSection", __base__=Maxmin.section, name=(str, ...))


def test_a_subclass_whose_components_share_nothing_gets_no_notice():
    scenario = build_split_scenario("maxmin")
    scenario["mechanism"]["name"] = OwnMaxmin.name
    result = play_apart(scenario).judge()
    assert (len(result.components), result.notices) == (2, [])


def test_waiting_is_not_advised_if_a_departure_cuts_the_graph():
    result = get_subject("Sale").run([leave("a2")])
    assert any(notice.endswith("to prevent that, keep the graph connected") for notice in result.notices)


def test_check_fails_a_split_run_whose_reports_cannot_be_evaluated_together():
    recorded = load_recorded_run(Path(get_subject("Sale").run([leave("a2")]).run_dir))
    assert list_names(final_report_checks(recorded), "fail") == {"efficiency"}  # the item is sold twice
    emptied = {agent: report | {"result": {}} for agent, report in recorded.accounts.items()}
    checks = final_report_checks(replace(recorded, accounts=emptied))
    assert any(check.verdict == "fail" and "give no result" in str(check) for check in checks)


def test_a_comparison_names_a_missing_result(caplog):
    subject = get_subject("Sale")
    vicinal.compare(subject.build_scenario([crash("a4", in_last_round(subject))]), [sales.Sale])
    assert "not checked (efficiency: a4 took part but reported no result)" in caplog.text


class OneItem(type(plugins.environment(*sales.Sale.environments))):
    def legend(self, game):
        return Legend(links=[Link("item", 1.0, dict.fromkeys(game.private, 1.0))])


class SaleOfOneItem(sales.Sale):
    environments = (f"{__name__}:OneItem",)


def test_an_overused_link_fails_the_check_without_code(tmp_path):
    subject = get_subject("Sale")
    overrides = {"mechanism.name": f"{__name__}:SaleOfOneItem", "environment.kind": f"{__name__}:OneItem"}
    subject.run([subject.split], overrides=overrides, out=tmp_path / "run")
    checks = run_all_checks(load_recorded_run(tmp_path / "run", code=False))
    assert list_names(checks, "fail") == {"shared-capacity"}


def test_a_result_passes_although_its_agent_took_all_measurements_along(tmp_path):
    subject = get_subject("unicast")
    subject.run(SITUATIONS["leaves with its result"](subject), out=tmp_path / "run")
    run = load_recorded_run(tmp_path / "run")
    others = restrict_run_to_agents(run, set(run.agents) - {subject.agent})
    assert not list_names(final_report_checks(replace(run, record=others.record)), "fail")


def run_in_processes(mechanism, **sections):
    scenario = get_subject("Sale").sections | {"mechanism": {"name": f"sales:{mechanism}"}}
    shutil.copy(sales.__file__, ".")  # the agents' processes cannot import the tests
    return vicinal.run(scenario | sections, hosts=4, plot=False)


@pytest.mark.processes
def test_a_process_may_leave_without_a_scheduled_fault():
    result = run_in_processes("SaleWithQuitter")
    assert (list(result.left), result.allocation["a2"], result.passed) == (["a4"], [1.0], True)
    assert_check_agrees(result)


@pytest.mark.processes
@pytest.mark.extended("the core has this situation in virtual time")
def test_a_process_that_dies_before_its_report_fails_no_check():
    # The others must finish before they give up on a4.
    result = run_in_processes("SaleWithDyingWinner", recovery={"on_down": "continue", "grace": 30.0})
    assert (result.components[0].unheard, result.passed) == (("a4",), True)
    assert "efficiency" in list_names(assert_check_agrees(result).lines, "not checked")


@pytest.mark.processes
@pytest.mark.extended("the core has this situation in virtual time")
def test_split_processes_that_sell_one_item_twice_fail():
    faults = {"event": [get_subject("Sale").split]}
    result = run_in_processes("ClaimedSale", recovery={"on_down": "continue", "grace": 3.0}, faults=faults)
    assert result.allocation["a2"] == result.allocation["a4"] == [1.0]
    report = assert_check_agrees(result)
    assert report.failed == ("feasibility",)
    assert "components" in list_names(report.measurements, "shown")
