"""Test the reports that agents publish: each rule for their fields, and their size limits."""

import math
from dataclasses import replace

import numpy as np
import pytest

from tests.node.driver.scripted import CONFIG, ScriptedAgent
from vicinal.broker import codec
from vicinal.node._arrays.returned import attach_arrays
from vicinal.node._process import report_format
from vicinal.node._process.agent_reports import add_send_log
from vicinal.node._process.hosted_drivers import SingleAgent
from vicinal.node._process.report_format import decode_report, encode_final_report, encode_report
from vicinal.node._values.plain import to_plain
from vicinal.node.protocol._measuring.send_log import unpack_costs

USERS_RULES = {"mechanism": "protocol", "function": "module:function"}
COUNTERS = [{"sent": "1"}, {"rejected": {"body": 1.0}}, {"heard_from": {"a": 1, b"c": 1}}]
INVALID_CHANGES = {
    "result": [
        {"agent": "a"},
        {"result": None},
        {"stranded": "although it has a result"},
        {"result": {"x": math.nan}},
        {"neighbours": ("a", 1)},
        {"absent": {"a": 1}},
        *COUNTERS,
    ],
    "progress": [
        {"state": "asleep"},
        {"round": -1},
        {"stalled_by": 1},
        {"record": {"x": 1.0, "y": "1"}},
        {"waiting_for": ("a", 1)},
        {"suspects": {"a": 1}},
        *COUNTERS,
    ],
    "failed": [{"error": 1}],
}


@pytest.fixture
def agent():
    config = replace(CONFIG, rules=USERS_RULES, _is_user_protocol=True)
    return SingleAgent(ScriptedAgent(config, rounds=1, say={"to": {"z": 1}}).start().play(1).driver)


@pytest.mark.parametrize("kind", INVALID_CHANGES)
def test_a_report_with_any_one_invalid_field_is_refused(agent, kind):
    reports = {
        "result": agent.final_report("b"),
        "progress": agent.progress_report("b"),
        "failed": {"error": ""},
    }
    valid = reports[kind]
    assert decode_report(encode_report(kind, valid), "b") == (kind, valid)
    invalid = [(kind, valid | change) for change in INVALID_CHANGES[kind]]
    for report in [*invalid, (kind, {}), ("unknown", valid)]:
        with pytest.raises(codec.Malformed):
            decode_report(encode_report(*report), "b")


def test_progress_can_be_published_whatever_type_of_number_was_measured(agent):
    agent.telemetry["b"].add_round(1, {"k": 3, "loss": np.float32(0.5), "settled": True})
    _, progress = decode_report(encode_report("progress", agent.progress_report("b")), "b")
    assert progress["record"] == {"k": 3, "loss": 0.5, "settled": 1}


def test_the_report_of_a_users_protocol_has_its_costs_and_its_stray_message(agent):
    report = agent.final_report("b")
    assert unpack_costs(report["costs"], report["rounds"]).tolist() == [[0, 2, 2]]
    assert "'z'" in report["stray_message"][1]


def padded(report, size, encode):
    """Return the report with a result that gives its encoding this size."""
    padding = 2 * size - len(encode(report | {"result": {"x": bytes(size)}}))
    return report | {"result": {"x": bytes(padding)}}


@pytest.mark.parametrize(("excess", "kind"), [(0, "result"), (1, "failed")])
def test_a_mechanisms_result_may_fill_a_message(agent, excess, kind):
    report = padded(agent.final_report("b"), codec.SIZE_LIMIT + excess, lambda x: encode_report("result", x))
    assert decode_report(encode_final_report(report, {"mechanism": "summary"}), "b")[0] == kind


@pytest.mark.parametrize(("room", "has_costs"), [(200, True), (70, False), (30, False), (-1, True)])
def test_costs_are_left_out_only_if_they_would_make_the_report_too_long(agent, room, has_costs):
    report = agent.final_report("b")
    del report["costs"]
    report = padded(report, codec.SIZE_LIMIT - room, codec.pack)
    assert (add_send_log(report, agent.driver.protocol_instance.send_log)["costs"] is not None) == has_costs


def test_returned_arrays_count_with_their_size_before_encoding(agent, monkeypatch):
    monkeypatch.setattr(report_format, "MAX_ARRAY_REPORT_BYTES", 90_000)
    for size, kind in [(89_000, "result"), (90_000, "failed")]:
        result = attach_arrays(to_plain({"x": np.zeros(size, "u1")})[0])
        report = agent.final_report("b") | {"result": result}
        payload = encode_final_report(report, USERS_RULES)
        assert decode_report(payload, "b", keep_arrays=True)[0] == kind
    with pytest.raises(codec.Malformed):
        decode_report(encode_report("result", report), "b", keep_arrays=True)
