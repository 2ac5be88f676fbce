"""Run a user's function in host groups, in real processes."""

from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.costs import read_costs
from tests.runner import group_protocols
from vicinal._cli.entry_point import main
from vicinal.interface.errors import ScenarioError
from vicinal.runner._launch.stall_timer import StallTimer
from vicinal.runner.testing import assert_same_in_all_modes

GROUPS = {"broker.connections": "group"}


@pytest.fixture(autouse=True)
def _agents_find_the_tests(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[4]))


def read_rows(result):
    """Return a run's costs and its record, without the times."""
    costs = read_costs(Path(result.run_dir))
    record = result.to_frame("pandas", of="record").drop(columns="time")
    return costs.messages.tolist(), costs.bytes.tolist(), record.to_dict("list")


@pytest.mark.extended("starts real processes")
def test_groups_equal_a_process_for_each_agent(tmp_path):
    graph = nx.DiGraph([(0, 1), (1, 0), (2, 1), (2, 3), (3, 2), (4, 3), (5, 6)])
    options = {"agent": group_protocols.chatter, "private": {i: 6 if i < 5 else 2 for i in graph}}
    single = vicinal.run(graph, **options, out=tmp_path / "single")
    grouped = vicinal.run(graph, **options, hosts=2, overrides=GROUPS, out=tmp_path / "grouped")
    np.testing.assert_equal(dict(grouped.values), dict(single.values))
    for fact in ("rounds", "messages", "published", "notices"):
        assert getattr(grouped, fact) == getattr(single, fact), fact
    assert grouped.numbers.keys() == single.numbers.keys()
    assert read_rows(grouped) == read_rows(single)
    assert main(["check", str(grouped.run_dir), "--probe"]) == 0


@pytest.mark.extended("starts real processes")
def test_a_killed_host_restarts_the_computation_and_changes_no_value(tmp_path):
    options = {"agent": group_protocols.average_and_die_once, "private": {i: i for i in range(6)}}
    options |= {"rules": {"mark": str(tmp_path / "mark")}}
    overrides = GROUPS | {"recovery.restart": True}
    killed = vicinal.run(nx.path_graph(6), **options, hosts=2, overrides=overrides, out=tmp_path / "killed")
    calm = vicinal.run(nx.path_graph(6), **options, lockstep=True, out=tmp_path / "calm")
    assert killed.restarts == 3
    assert killed.values == calm.values
    assert read_costs(Path(killed.run_dir)).bytes.tolist() == read_costs(Path(calm.run_dir)).bytes.tolist()


@pytest.mark.extended("starts real processes")
def test_the_other_hosts_go_on_without_a_killed_one(tmp_path):
    options = {"agent": group_protocols.average_and_die_once, "private": {i: i for i in range(6)}}
    options |= {"rules": {"mark": str(tmp_path / "mark")}}
    overrides = GROUPS | {"recovery.on_down": "continue", "recovery.grace": 2}
    killed = vicinal.run(nx.path_graph(6), **options, hosts=3, overrides=overrides, out=tmp_path / "killed")
    options["private"] = {i: i for i in range(2, 6)}
    survivors = vicinal.run(nx.path_graph(range(2, 6)), **options, lockstep=True, out=tmp_path / "survivors")
    assert {i: killed.values[i] for i in range(2, 6)} == {i: survivors.values[i] for i in range(2, 6)}


@pytest.mark.extended("waits for a stall")
def test_a_member_that_never_yields_is_named_with_its_line(monkeypatch, tmp_path):
    monkeypatch.setattr(StallTimer, "has_expired", lambda timer, moved: (tmp_path / "asleep").exists())
    options = {"private": {"a": "", "b": "sleeps", "c": "", "d": ""}, "rules": {"folder": str(tmp_path)}}
    options |= {"hosts": 2, "overrides": GROUPS | {"record.every": 0}, "out": tmp_path / "run"}
    with pytest.raises(
        vicinal.RunFailed, match=r"^agent b, round 1: StepTimeout: .*group_protocols.py, line"
    ):
        vicinal.run(nx.path_graph("abcd"), group_protocols.misbehave, **options)


@pytest.mark.extended("starts real processes")
def test_the_comparison_of_modes_runs_in_groups(caplog):
    options = {
        "private": dict.fromkeys("abc", 3),
        "hosts": 2,
        "overrides": GROUPS,
    }
    assert_same_in_all_modes(nx.path_graph("abc"), group_protocols.chatter, **options)
    assert "steps each agent by itself" not in caplog.text


async def greet(node):
    node.broadcast("hello")
    node.state["greeted_by"] = (await node.receive()).sender


@pytest.mark.extended("starts real processes")
def test_async_agents_can_share_connections():
    overrides = {"broker.connections": "host"}
    states = vicinal.run([("a", "b"), ("c", "d")], greet, hosts=1, overrides=overrides).states
    assert [states[i]["greeted_by"] for i in "abcd"] == list("badc")


def test_link_faults_on_shared_connections_and_unknown_values_are_refused():
    cut = {"kind": "cut", "at": 0, "links": [["a", "b"]], "lasts": 1}
    shared = {"broker.connections": "host"}
    with pytest.raises(vicinal.UserError, match="a shared connection hides individual links"):
        vicinal.run([("a", "b")], greet, hosts=1, overrides=shared, faults={"event": [cut]})
    with pytest.raises(ScenarioError, match='connections: got "process"'):
        vicinal.run([("a", "b")], greet, overrides={"broker.connections": "process"})
