"""Test how the agents' final reports are stored, with the costs and the histories that come with them."""

import json
import math
from types import SimpleNamespace

import pytest

from tests.costs import read_costs
from vicinal._results.record.recording.send_logs import take_reported_logs
from vicinal._results.record.run_files.final_reports import read_final_reports, write_final_reports
from vicinal._results.record.run_files.history_file import read_history, read_history_if_kept, write_history
from vicinal.broker import codec
from vicinal.errors import UserError
from vicinal.node.protocol import AgentConfig
from vicinal.node.protocol._measuring.send_log import SendLog


def report(agent, **other):
    counts = {"rounds": 1, "epoch": 0, "received": 0, "absent": {}, "heard_from": {}, "rejected": {}}
    return {"agent": agent, "result": {}, **counts, **other}


def test_reports_come_back_with_null_for_numbers_that_are_not_finite(tmp_path):
    write_final_reports(tmp_path, {"b": report("b", result={"x": [0.1, math.inf]}), "a": report("a")})
    assert read_final_reports(tmp_path, "ab") == {
        "a": report("a"),
        "b": report("b", result={"x": [0.1, None]}),
    }


def test_agents_may_lack_a_report_or_a_result_if_only_some_are_expected(tmp_path):
    write_final_reports(tmp_path, {"a": report("a"), "b": report("b", result=None)})
    assert read_final_reports(tmp_path, "abc", some=True) == {"a": report("a")}


@pytest.mark.parametrize(
    ("second", "some", "cause"),
    [
        (7, False, "line 2"),
        ({"agent": "b"}, False, "line 2"),
        (report("b", rounds="1"), True, "line 2"),
        (report("b", result=None), False, "line 2"),
        (report("a"), False, "no report from b"),
        (report("z"), True, "report from"),
    ],
)
def test_malformed_missing_and_foreign_reports_are_refused(tmp_path, second, some, cause):
    (tmp_path / "accounts.jsonl").write_text(f"{json.dumps(report('a'))}\n{json.dumps(second)}\n")
    with pytest.raises(UserError, match=cause):
        read_final_reports(tmp_path, "ab", some=some)


def packed_costs(size):
    log = SendLog(AgentConfig("a", "run", (), (), {}, {}))
    log.add_costs(0, 1, size)
    return log.pack_costs()


def test_the_costs_of_a_departed_agent_count_unless_a_new_epoch_followed(tmp_path):
    plain = {i: report(i, epoch=epoch) for i, epoch in {"a": 0, "b": 1, "c": 0, "d": 1}.items()}
    reports = {i: {**plain[i], "costs": packed_costs(size)} for size, i in enumerate(plain, 10)}
    assert take_reported_logs(reports, "cd", None, pytest.fail) == plain
    assert take_reported_logs(reports, "cd", tmp_path, pytest.fail) == plain
    assert read_costs(tmp_path).bytes.tolist() == [10, 11, 13]


@pytest.mark.parametrize(
    ("entries", "cause"),
    [
        ({"stray_message": [3, "sent to z"]}, "sent to z"),
        ({"costs": "?"}, "agent a"),
        ({"costs": None}, "room"),
    ],
)
def test_a_stray_message_and_unusable_costs_get_one_notice(tmp_path, entries, cause):
    notices = []
    take_reported_logs({"a": report("a", **entries), "b": report("b")}, (), tmp_path, notices.append)
    assert [cause in notice for notice in notices] == [True]
    assert read_costs(tmp_path) is None


def test_only_a_stored_run_in_processes_that_asked_for_it_has_a_history(tmp_path):
    def read(mode="processes", run_dir=tmp_path, history=True):
        loaded = SimpleNamespace(rules={"history": history})
        return read_history_if_kept(loaded, SimpleNamespace(mode=mode, run_dir=run_dir))

    write_history(tmp_path, [])
    assert list(read()) == []
    assert read(mode="virtual") is read(run_dir=None) is read(history=False) is None


def test_a_history_of_a_later_format_is_refused(tmp_path):
    (tmp_path / "history.msgpack").write_bytes(codec.pack({"format": 5, "operations": []}))
    with pytest.raises(UserError, match="format 5"):
        read_history(tmp_path)
