"""Test that each condition on the final reports fails alone, and that its nearest valid value passes."""

import numpy as np
import pytest

from tests.runner.judge.altered_runs import play_whole
from tests.runner.judge.oracles.comparing import AGENTS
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
