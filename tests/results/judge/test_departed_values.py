"""Test that an agent's values end when it departs, and what the figure of a short async run shows."""

import asyncio
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.show.figures.inspection import read_key, read_notes
from vicinal.mechanisms import Say

GRAPH, LOADS = nx.complete_graph("abc"), {"a": 90.0, "b": 3.0, "c": 3.0}
LEAVE = {"kind": "leave", "at": 0.1, "agents": ["a"]}
CRASH = {"kind": "crash", "at": 0.1, "agents": ["a"], "down": "forever"}


async def report(node):
    node.record(load=node.private, estimate=node.private)
    if node.id == "a":
        node.record(own=1.0)
    if not (node.id == "a" and node.rules.get("returns")):
        await asyncio.sleep(60)


def async_settings(*events):
    return {"mechanism.duration": 0.3, "faults.event": list(events)}


def run_async(*events, **options):
    overrides = async_settings(*events)
    return vicinal.run(GRAPH, report, private=LOADS, overrides=overrides, virtual=True, **options)


@pytest.mark.extended(but=["leaves"])
@pytest.mark.parametrize(
    ("event", "returns", "load", "own"),
    [(LEAVE, False, 3.0, None), (CRASH, False, 3.0, None), (LEAVE | {"agents": ["b"]}, True, 46.5, 1.0)],
    ids=["leaves", "dies", "has returned"],
)
def test_a_sweep_averages_the_agents_that_still_count(event, returns, load, own):
    given = {"agent": report, "private": LOADS, "rules": {"returns": returns}, "library": "pyarrow"}
    (row,) = vicinal.sweep(GRAPH, overrides=async_settings(event), curves=True, **given).to_pylist()
    assert (row["curve.value.load"][0], row["curve.value.load"][-1]) == (32.0, load)
    assert (row["recorded.load"], row["recorded.own"]) == (load, own)


def test_virtual_time_logs_who_left_died_and_joined():
    result = run_async(LEAVE, CRASH | {"agents": ["b"]}, {"kind": "join", "at": 0.2, "agents": ["c"]})
    assert (result.left, result.died, result.joined) == ({"a": 0.1}, {"b": 0.1}, {"c": 0.2})


@pytest.mark.vicinal_unchecked
def test_the_line_and_the_error_of_an_agent_end_when_it_leaves():
    result = run_async(LEAVE, expected=3.0)
    assert result.seconds_to_tolerance <= 0.1
    assert any("not judged: a" in notice for notice in result.notices)
    (axes,) = result.plot("load", x="seconds").axes
    (line,) = (line for line in axes.lines if line.get_ydata()[0] == 90)
    assert 0.08 <= line.get_xdata()[~np.isnan(line.get_ydata())].max() <= 0.1
    assert sorted(read_notes(axes)) == ["b", "c"]
    assert read_key(axes) == ["a left"]
    (axes,) = result.plot("load", combine="sum").axes
    assert axes.lines[0].get_ydata()[[0, -1]].tolist() == [96, 6]


def average(config):
    x = config.private
    for _ in range(60):
        heard = yield Say(x)
        x += sum(y - x for y in heard.messages.values()) / 4
    return x


@pytest.mark.vicinal_unchecked
def test_a_given_answer_does_not_judge_an_agent_that_left():
    overrides = {"faults.event": [LEAVE], "faults.delay": [0.01, 0.01]}
    result = vicinal.run(GRAPH, average, private=LOADS, expected=3.0, overrides=overrides, virtual=True)
    assert result.values == {"b": 3.0, "c": 3.0}
    assert result.passed
    assert any("not judged: a" in notice for notice in result.notices)


async def learn(node):
    node.record(known=1)
    await asyncio.sleep(0.01)
    node.record(known=2)
    await asyncio.sleep(0.04)
    node.record(known=10)


def test_the_figure_of_a_short_run_has_the_first_and_the_last_value():
    result = vicinal.run([("a", "b")], learn, duration=1, virtual=True)
    (axes,) = result.plot("known").axes
    line = axes.lines[0]
    assert line.get_xydata().tolist() == [[0, 1], [1, 2], [2, 2], [3, 10]]  # samples of 0.02 s
    assert (axes.get_xlim(), line.get_drawstyle()) == ((0, 3), "steps-post")
    assert set(result.to_frame("pandas", of="record")["value"]) == {2, 10}


def test_the_figure_has_the_first_value_of_an_agent_that_leaves():
    overrides = async_settings(LEAVE | {"at": 0.03})
    result = vicinal.run(GRAPH, learn, overrides=overrides, virtual=True)
    (axes,) = result.plot("known", combine="sum").axes
    assert axes.lines[0].get_xydata()[0].tolist() == [0, 3]  # each of the three first records 1
    assert result.left == {"a": 0.03}


def test_the_reports_hold_no_first_values_that_the_record_has():
    assert "start_values" not in Path(run_async().run_dir, "accounts.jsonl").read_text()
