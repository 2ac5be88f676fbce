"""Test that every display of a result gives the reason why the run stopped making progress."""

import json

import vicinal
from vicinal._results.judge.result import evaluate_reports, result_from_json
from vicinal._results.judge.run_statistics import RunReports
from vicinal._results.record.run_files import final_reports
from vicinal._show.result_table import result_sections
from vicinal.topologies import load_scenario


def test_a_stall_appears_in_verdict_json_and_table(tmp_path):
    loaded, reason = load_scenario("star-9", "record.every=0"), "the residual stopped falling"
    assert vicinal.run(loaded, lockstep=True, out=tmp_path / "run").stalled is None
    reports = final_reports.read_final_reports(tmp_path / "run", loaded.agents)
    for report in reports.values():
        report["result"] |= {"satisfied": False, "stalled": reason}
    result = evaluate_reports(loaded, RunReports("run", "lockstep", reports, 0.0))
    assert result.verdict.startswith(f"stalled: {reason}")
    assert result_from_json(tmp_path, json.loads(json.dumps(result.as_dict())), loaded).stalled == reason
    assert [row.remark for _, rows in result_sections(result) for row in rows if row.name == "stalled"] == [
        reason
    ]
