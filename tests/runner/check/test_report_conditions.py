"""Test that each condition on the final reports fails alone, and that its nearest valid value passes."""

import re
from dataclasses import replace

import numpy as np
import pytest

from tests.results.judge.altered_runs import play, play_whole
from tests.results.judge.oracles.comparing import AGENTS
from tests.runner.records import build_record
from vicinal.runner._check.consistency import check_final_reports
from vicinal.runner._check.run_checks import check_only_neighbours_sent, check_stop_round

ROUNDS = 200


def list_failures(agents=(), result=None, record=None, **fields):
    """Change the reports of some agents on the path a1 - a2 - a3 - a4."""
    run = play_whole("private-goods").with_fields(agents, **result or {}).as_recorded(record)
    for agent, report in run.accounts.items():
        report["rounds"] = ROUNDS
        if agent in agents:
            report.update(fields)
    checks = (
        check_final_reports(run),
        check_stop_round(run, lambda result: result["satisfied"]),
        check_only_neighbours_sent(run),
    )
    return [check.name for check in checks if check.verdict == "fail"]


@pytest.mark.parametrize(
    ("field", "valid", "invalid"),
    [
        ("agents", 4, 3),
        ("agents", 4, 5),
        ("agents", 4.0, "4"),
        ("diameter", 3, 2),
        ("diameter", 4, 3.5),
        ("play_rounds", 0, -1),
        ("play_rounds", ROUNDS, ROUNDS + 1),
        ("satisfied", True, "yes"),
    ],
)
def test_a_count_on_which_all_agree(field, valid, invalid):
    assert list_failures(AGENTS, {field: valid}) == []
    assert list_failures(AGENTS, {field: invalid}) == ["accounts"]


@pytest.mark.parametrize(
    ("change", "failed"),
    [
        ({"result": {"diameter": 4}}, ["accounts"]),
        ({"result": {"satisfied": False}}, ["stop-round"]),
        ({"result": {"stalled": "no progress"}}, ["stop-round"]),
        ({"rounds": ROUNDS + 1}, ["stop-round"]),
        ({"received": 5, "heard_from": {"a1": 2, "a3": 3, "a4": 0}}, []),
        ({"received": 6, "heard_from": {"a1": 2, "a3": 3, "a4": 1}}, ["distributedness"]),
        ({"received": 6, "heard_from": {"a1": 2, "a3": 3}}, ["distributedness"]),
        ({"rejected": {"stranger": 1}}, ["distributedness"]),
        ({"rejected": {"malformed": 1}}, []),
    ],
    ids=str,
)
def test_the_report_of_one_agent(change, failed):
    assert list_failures(["a2"], **change) == failed


@pytest.mark.parametrize(
    ("last_round", "last_value", "failed"),
    [(ROUNDS - 1, 1.0, []), (ROUNDS, 1.0, ["stop-round"]), (ROUNDS - 1, np.nan, ["stop-round"])],
)
def test_the_end_of_the_record(last_round, last_value, failed):
    record = build_record(AGENTS, [0, last_round], {"x": [[1.0] * 4, [1.0, last_value, 1.0, 1.0]]})
    assert list_failures(record=record) == failed


def test_the_record_ends_with_the_newest_epoch_of_the_agents_that_reported():
    values = [[1.0] * 5, [1.0] * 4 + [np.nan]]
    record = build_record([*AGENTS, "gone"], [ROUNDS + 50, ROUNDS - 1], {"x": values})
    assert list_failures(record=replace(record, epoch=(record.round < ROUNDS).astype(int))) == []
    assert list_failures(record=build_record(["gone"], [0], {"x": [[1.0]]})) == []


@pytest.mark.parametrize(("last_of_a2", "verdict"), [(150, "pass"), (149, "fail")])
def test_a_sparse_record_shows_only_the_interval_in_which_an_agent_stopped(last_of_a2, verdict):
    record = build_record(AGENTS, [last_of_a2, ROUNDS - 1], {"x": [[1.0] * 4, [1.0, np.nan, 1.0, 1.0]]})
    run = play_whole("private-goods").as_recorded(record)
    spec = run.loaded.spec
    sparse = spec.model_copy(update={"record": spec.record.model_copy(update={"every": 50})})
    run = replace(run, loaded=replace(run.loaded, spec=sparse))
    for report in run.accounts.values():
        report["rounds"] = ROUNDS
    assert check_stop_round(run, bool).verdict == verdict
    run.accounts["a3"]["rounds"] -= 1
    assert check_stop_round(run, bool).verdict == "fail"


def test_the_agent_that_stopped_early_is_named():
    record = build_record(AGENTS, [0, 1], {"x": [[1.0] * 4, [1.0, np.nan, 1.0, 1.0]]})
    run = play_whole("private-goods").as_recorded(record)
    assert re.findall(r"a\d", check_stop_round(run, bool).flaw) == ["a2"]
    run.accounts["a3"]["rounds"] -= 1
    check = check_stop_round(run, bool)
    assert (check.number, re.findall(r"a\d", check.flaw)) == (1, ["a3"])


def test_a_missing_field_or_an_error_of_the_judge_fails_the_reports():
    run = play_whole("private-goods").as_recorded()
    run.results["a3"]["tax"] = "much"
    assert re.search("a3: tax.*no such bid", check_final_reports(run, KeyError("no such bid")).flaw)
    del run.results["a2"]["diameter"]
    assert "a2: diameter" in check_final_reports(run).flaw


@pytest.fixture(scope="module")
def averaging():
    """A run on the path b - a - c, whose first agent is not at an end."""
    return play(
        {
            "topology": {
                "nodes": list("abc"),
                "edges": [list(e) for e in ("ab", "ba", "ac", "ca")],
                "directed": True,
            },
            "environment": {"kind": "consensus", "values": dict.fromkeys("abc", 1.0)},
            "mechanism": {"name": "consensus", "primitive": "ratio"},
        }
    )


def test_the_diameter_is_measured_from_an_end_of_the_graph(averaging):
    runs = [averaging.with_fields("abc", diameter=diameter).as_recorded() for diameter in (2, 1)]
    assert [check_final_reports(run).verdict for run in runs] == ["pass", "fail"]


def test_messages_and_directed_edges_are_counted_and_a_stranger_is_named(averaging):
    run = averaging.as_recorded()
    for agent, heard_from in {"a": {"b": 2, "c": 3}, "b": {"a": 5}, "c": {"b": 7}}.items():
        run.accounts[agent].update(heard_from=heard_from, received=sum(heard_from.values()))
    check = check_only_neighbours_sent(run)
    assert re.findall(r"\d+", check.reason) == ["17", "4"]
    assert "b to c" in check.flaw


@pytest.mark.parametrize(("free", "named"), [(False, ["diameter", "play_rounds"]), (True, ["diameter"])])
def test_only_asynchronous_agents_may_count_different_rounds(averaging, monkeypatch, free, named):
    run = (
        averaging.with_fields("ac", play_rounds=1)
        .with_fields("b", diameter=9, play_rounds=0, satisfied=False)
        .as_recorded()
    )
    monkeypatch.setattr(type(run), "free", free)
    monkeypatch.setattr(type(run.loaded.family), "agreed", ("play_rounds", "satisfied"))
    assert re.findall(r"b: (\w+)", check_final_reports(run).flaw) == named


@pytest.mark.parametrize(("free", "stopping"), [(True, "ab"), (True, ""), (False, "")])
def test_the_common_stop_round_is_named_if_there_is_one(averaging, monkeypatch, free, stopping):
    run = averaging.with_fields(stopping, stopped=77).as_recorded()
    monkeypatch.setattr(type(run), "free", free)
    for agent, report in run.accounts.items():
        report["rounds"] = 77
        if agent not in stopping:
            report["result"].pop("stopped", None)
    reason = check_stop_round(run, bool).reason
    assert ("77" in reason) == (bool(stopping) or not free)
    assert "None" not in reason
