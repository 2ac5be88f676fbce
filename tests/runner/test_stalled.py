"""Test that every display of a result gives the reason why the run stopped making progress."""

import json

import vicinal
from vicinal.runner.judge.facts import RunReports
from vicinal.runner.judge.result import judge, read
from vicinal.runner.record import accounts
from vicinal.runner.show.table import groups
from vicinal.topologies import load_scenario


def test_a_stall_appears_in_verdict_json_and_table(tmp_path):
    loaded, reason = load_scenario("star-9", "record.every=0"), "the residual stopped falling"
    assert vicinal.run(loaded, lockstep=True, out=tmp_path / "run").stalled is None
    reports = accounts.read(tmp_path / "run", loaded.agents)
    for report in reports.values():
        report["result"] |= {"satisfied": False, "stalled": reason}
    result = judge(loaded, RunReports("run", "lockstep", reports, 0.0))
    assert result.verdict.startswith(f"stalled: {reason}")
    assert read(tmp_path, json.loads(json.dumps(result.as_dict())), loaded).stalled == reason
    assert [row.remark for _, rows in groups(result) for row in rows if row.name == "stalled"] == [reason]
