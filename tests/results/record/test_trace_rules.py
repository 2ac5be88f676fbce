"""What a trace keeps of a record, and how agents share its limit."""

import json
from fractions import Fraction
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from vicinal._show.page.run_follower import RunFollower
from vicinal._show.page.scene import read_scene

MODES = [
    pytest.param({"lockstep": True}, id="lockstep"),
    pytest.param({"virtual": True}, id="virtual"),
    pytest.param({"hosts": 1}, id="host", marks=[pytest.mark.processes, pytest.mark.extended("a process")]),
]
RECORDS = [
    {"via": None, "big": 2**60 + 1},
    {"via": "y", "tree": [1, 2], "seen": {3}, "costs": {"x": 4}},
    {"x": np.array([0.5, 1.5]), "y": [0, 2.5]},
    {"via": None, "tree": []},
    {},
]


@pytest.fixture(autouse=True)
def importable(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[3]))


def record_each(config):
    for record in RECORDS:
        yield vicinal.Say("tick", record=record)


@pytest.mark.parametrize(
    "options", [*MODES[:2], {"overrides": {"mechanism.record_initial": True}, "lockstep": True}]
)
def test_a_trace_keeps_each_record_as_given_and_no_notice_calls_it_left_out(options):
    result = vicinal.run(nx.path_graph(2), record_each, trace=True, plot=False, **options)
    lines = map(json.loads, (Path(result.run_dir) / "trace.jsonl").read_text().splitlines())
    assert [x[4] for x in lines if isinstance(x, list) and (x[0], x[3]) == ("0", "state")] == [
        {"via": "None", "big": "1152921504606846977"},
        {"via": "'y'", "tree": "[1, 2]", "seen": "{3}", "costs": "{'x': 4}"},
        {"x.0": "0.5", "x.1": "1.5", "y.0": "0.0", "y.1": "2.5"},
        {"via": "None", "tree": "[]"},
        {},
    ]
    assert not [notice for notice in result.notices if "left out" in notice]


def list_states(records, **options):
    def agent(config):
        for record in records:
            yield vicinal.Say("tick", record=record)

    result = vicinal.run(nx.path_graph(2), agent, trace=True, plot=False, **options)
    lines = map(json.loads, (Path(result.run_dir) / "trace.jsonl").read_text().splitlines())
    return [(x[2], x[4]) for x in lines if isinstance(x, list) and (x[0], x[3]) == ("0", "state")]


def test_numbers_other_than_integers_are_traced_as_they_are_measured():
    long = Fraction(10**5000 + 1, 10**5000)  # Python refuses to write it
    record = {"estimate": [0, 1], "m": [[0.5], [1]], "r": range(2), "f": long, "d": {1: long}}
    numbers = {
        "estimate.0": "0.0",
        "estimate.1": "1.0",
        "m.0": "0.5",
        "m.1": "1.0",
        "r.0": "0.0",
        "r.1": "1.0",
    }
    assert list_states([record], lockstep=True) == [(0, numbers | {"f": "1.0", "d": "{1: <Fraction>}"})]


@pytest.mark.parametrize("options", MODES[:2])
def test_values_that_outlast_their_record_bear_its_round(options):
    assert list_states([None, {"x": 1}, {"x": 1}, None, None, {"x": 1}, {}, None], **options) == [
        (1, {"x": "1"}),
        (3, {"x": "1", "(recorded in round)": "2"}),
        (5, {"x": "1"}),
        (6, {}),
    ]


def leave_early(config):
    for _ in range(1 if config.agent == 0 else 3):
        yield vicinal.Say("hi", record={"x": 1})


@pytest.mark.parametrize("options", MODES[:2])
def test_nothing_arrives_at_an_agent_that_has_returned(options):
    result = vicinal.run(nx.path_graph(2), leave_early, links={"delay": 1}, trace=True, plot=False, **options)
    messages = result.to_frame("pyarrow", of="messages").to_pylist()
    assert [x["arrived"] for x in messages if x["receiver"] == 0] == [None] * 3
    assert "recorded in" not in (Path(result.run_dir) / "trace.jsonl").read_text()


def record_a_function(config):
    yield vicinal.Say("tick", record={"step": print, "via": "y"})


@pytest.mark.parametrize(("trace", "left_out"), [(True, ["step"]), (False, ["step", "via"])])
def test_a_value_that_no_trace_shows_is_still_called_left_out(trace, left_out):
    result = vicinal.run(nx.path_graph(2), record_a_function, trace=trace, lockstep=True, plot=False)
    assert [notice.split("'")[1] for notice in result.notices if "left out" in notice] == left_out


def test_only_the_page_of_a_trace_of_0_13_warns_of_old_values():
    new = vicinal.run(nx.path_graph(2), record_each, trace=True, lockstep=True, plot=False).run_dir
    assert RunFollower(read_scene(Path(new))).read_trace()["notice"] == ""
    old = Path(__file__).parents[2] / "released/672c636e/runs/roads"
    assert "an old value may stand" in RunFollower(read_scene(old)).read_trace()["notice"]


def two_talk(config):
    for _ in range(20):
        yield vicinal.Say(to={1 - config.agent: "hi"} if config.agent < 2 else {})


async def two_talk_at_once(node):
    for _ in range(10 if node.id < 2 else 0):
        node.send(1 - node.id, "hi")
    async for _ in node:
        pass


def count_messages(result):
    return result.to_frame("pyarrow", of="messages").num_rows


@pytest.mark.parametrize("options", MODES)
def test_the_agents_of_one_process_share_the_limit(options):
    # Each of the two has a share of 10 entries, and sends 20 messages.
    result = vicinal.run(nx.cycle_graph(6), two_talk, trace=60, plot=False, **options)
    assert count_messages(result) == 40


def test_simulated_async_agents_share_the_limit():
    result = vicinal.run(nx.cycle_graph(6), two_talk_at_once, duration=1, virtual=True, trace=60, plot=False)
    assert count_messages(result) == 20


def test_an_island_does_not_use_up_the_trace_before_the_next_begins():
    result = vicinal.run(nx.Graph([(0, 1), (2, 3)]), record_each, trace=16, lockstep=True, plot=False)
    assert count_messages(result) == 8  # two rounds, in which each agent has a state and a message


def talk_for_long(config):
    for _ in range(80):
        yield vicinal.Say("hi")


@pytest.mark.extended("long enough for a snapshot")
def test_a_replay_after_a_crash_does_not_use_the_limit_again():
    faults = {"latency": 0.01, "event": [{"kind": "crash", "at": 0.705, "agents": [0], "down": 0.1}]}
    overrides = {"faults": faults, "recovery.durable": "snapshot"}
    result = vicinal.run(
        nx.path_graph(2), talk_for_long, virtual=True, trace=162, plot=False, overrides=overrides
    )
    assert count_messages(result) == 160


@pytest.mark.processes
@pytest.mark.extended("starts processes")
def test_across_processes_the_notice_names_the_agent_whose_share_is_used():
    # Agent 0 has the fewest links, and so the smallest share: 3 of 11 parts.
    result = vicinal.run(nx.Graph([(0, 1), (1, 2)]), two_talk, trace=35, hosts=3, plot=False)
    [notice] = [notice for notice in result.notices if "limit" in notice]
    assert "where the process of agent 0 had used its share" in notice
