"""Test how a run treats an agent whose reported outcome is not what the mechanism's rules give."""

import json
import re
from dataclasses import replace

import pytest
from pydantic import create_model

import vicinal
from tests.results.judge.altered_runs import build_scenario, play, play_whole
from vicinal._results.judge.components import MembershipLog
from vicinal._results.judge.result import result_from_json
from vicinal.interface import plugins
from vicinal.mechanisms.goods._evaluation.checking import rebuilt_contracts

DISCOUNT = {"rounds": "tests.results.judge.discounting:charge_less"}


@pytest.fixture
def subclass_scenario(monkeypatch, request):
    """A function that defines a subclass of a bundled mechanism, and returns a scenario that names it."""

    def define(mechanism, **members):
        base = type(plugins.load_mechanism(mechanism))
        name = re.sub(r"\W", "_", request.node.name).title()  # loaded plugins are cached by name
        section = create_model("OwnSection", __base__=base.section, name=(str, ...))

        def rules(self, spec):
            return super(subclass, self).rules(spec) | {
                "mechanism": mechanism
            }  # protocols select their rules by it

        subclass = type(
            name, (base,), {"__module__": __name__, "section": section, "rules": rules, **members}
        )
        monkeypatch.setitem(globals(), name, subclass)
        scenario = build_scenario(mechanism)
        scenario["mechanism"]["name"] = f"{__name__}:{name}"
        return scenario

    return define


def test_the_failure_names_the_agent_and_is_stored(tmp_path):
    run = play_whole("clarke")
    result = run.alter("tax", -0.1).judge()
    assert "a1 reports tax = 26.18" in result.verdict
    assert "expected 29.09" in result.verdict
    stored = json.loads(json.dumps(result.as_dict()))
    assert result_from_json(tmp_path / "result.json", stored, run.loaded).verdict == result.verdict


def test_a_sound_run_lists_no_further_check():
    assert "reported-results" not in [check.name for check in play_whole("clarke").judge().checks]


def test_a_subclass_that_changes_the_tax_passes_with_a_notice(subclass_scenario, tmp_path):
    scenario = subclass_scenario("clarke", protocols=DISCOUNT)
    result = vicinal.run(scenario, lockstep=True, plot=False, out=tmp_path / "run")
    assert result.passed
    (notice,) = result.notices
    assert notice.startswith("reported-results: a1 reports tax = 26.18")


def test_a_subclass_with_its_own_verify_gets_no_notice(subclass_scenario):
    scenario = subclass_scenario("clarke", protocols=DISCOUNT, verify=lambda self, evidence: [])
    result = play(scenario).judge()
    assert (result.passed, result.notices) == (True, [])


def test_results_of_a_subclass_that_cannot_be_recomputed_give_a_notice(subclass_scenario):
    run = play(subclass_scenario("private-goods")).add("a1", "tax", 1.0).add("a2", "tax", -1.0)
    del run.reports["a2"]["result"]["message"]
    result = run.judge()
    assert result.passed
    (notice,) = result.notices
    assert "cannot be recomputed (ValueError: agent a2" in notice


@pytest.mark.extended(but=["apex-voting"])
@pytest.mark.parametrize("mechanism", plugins.mechanism_names())
def test_a_subclass_that_changes_nothing_gets_no_notice(mechanism, subclass_scenario):
    result = play(subclass_scenario(mechanism)).judge()
    assert (result.passed, result.notices) == (True, [])


def test_a_component_with_a_missing_report_is_not_recomputed():
    run = play_whole("clarke")
    reports = {agent: report for agent, report in run.reports.items() if agent != "a4"}
    assert replace(run, reports=reports, roll=MembershipLog(died={"a4": 1.0})).judge().passed


@pytest.mark.parametrize("mechanism", ["private-goods", "public-goods", "summary"])
def test_a_sound_run_for_goods_does_not_repeat_the_set_up(mechanism, monkeypatch):
    monkeypatch.setattr(rebuilt_contracts, "rebuild_contracts", lambda game: pytest.fail("rebuilt"))
    assert play_whole(mechanism).judge().passed


def test_a_thorough_evaluation_leaves_the_comparison_to_the_check():
    run = play_whole("clarke").alter("tax", -0.1)
    assert run.judge(thorough=True).passed
    assert run.verify()["reported-results"].verdict == "fail"


def test_a_subclass_from_an_installed_package_gets_a_notice_too(subclass_scenario, monkeypatch):
    run = play(subclass_scenario("clarke", protocols=DISCOUNT))
    monkeypatch.setattr(type(run.loaded), "_user_code_paths", lambda loaded: [])
    result = run.judge()
    assert (result.passed, len(result.notices)) == (True, 1)
