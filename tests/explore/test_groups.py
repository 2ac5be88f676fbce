"""Test that async agents in real processes give the same results and counts with and without groups."""

import json
import random
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.explore import group_examples as agents
from vicinal import Simulation
from vicinal._deploy.compose.plan import generate_secret_files, plan_deployment
from vicinal._results.record.run_files.final_reports import REPORTS_FILE
from vicinal.runner._launch.hosts.host_groups import uses_local_delivery, warn_of_fallback
from vicinal.topologies._python_api.from_python import scenario_from_arguments

EDGE = [("a", "b")]
CRASH = {"kind": "crash", "at": 50, "agents": ["a", "b"]}
MODES = [("agent", "builtin"), ("host", "builtin"), ("group", "builtin"), ("group", "aiomqtt")]


@pytest.fixture(autouse=True)
def let_hosts_import_the_agents(monkeypatch, pytestconfig):
    monkeypatch.setenv("PYTHONPATH", str(pytestconfig.rootpath))


def draw_graph(seed):
    return nx.relabel_nodes(nx.connected_watts_strogatz_graph(6, 4, 0.5, seed=seed), "n{}".format)


def describe(function, **rules):
    return {"agent": f"{agents.__name__}:{function.__name__}", "rules": rules}


def run(graph, mechanism, connections, client, **arguments):
    overrides = {"broker.connections": connections, "broker.client": client, "record.every": 0}
    result = vicinal.run(graph, agent=mechanism, hosts=2, overrides=overrides, **arguments)
    return result, [json.loads(line) for line in Path(result.run_dir, REPORTS_FILE).read_text().splitlines()]


@pytest.mark.processes
@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize(("seed", "mode"), list(enumerate(MODES)), ids=str)
def test_results_order_and_counts_are_those_of_the_simulation(seed, mode):
    graph = draw_graph(seed)
    simulated = Simulation(graph, agents.chatter, seed=seed, fifo=True).run()
    result, reports = run(graph, describe(agents.chatter), *mode, seed=seed)
    assert (result.values, result.notices) == (simulated.results, [])
    assert result.messages == simulated.delivered
    for report in reports:
        counts = {sender: len(bodies) + 1 for sender, bodies in simulated.results[report["agent"]].items()}
        assert (report["heard_from"], report["rejected"]) == (counts, {})


@pytest.mark.processes
@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize(("seed", "mode"), list(enumerate(MODES[1:])), ids=str)
def test_a_killed_host_resumes_from_its_stores(seed, mode):
    graph, rng = draw_graph(seed), random.Random(seed)
    private = {agent: rng.randrange(100) for agent in graph}
    mechanism = describe(agents.add_up, killer=rng.choice(list(graph)))
    result, reports = run(graph, mechanism, *mode, private=private)
    step = nx.to_numpy_array(graph, dtype=np.int64) + np.eye(len(graph), dtype=np.int64)
    expected = np.linalg.matrix_power(step, agents.ROUNDS) @ list(private.values())
    assert result.values == dict(zip(graph, expected.tolist(), strict=True))
    assert ["was killed by signal 9" in notice for notice in result.notices] == [True]
    assert all(sum(report["heard_from"].values()) == report["received"] for report in reports)
    assert not any(report["rejected"] for report in reports)


def run_in_one_group(faults):
    overrides = {"broker.connections": "group"}
    return vicinal.run(EDGE, agents.echo_within_turns, hosts=1, faults=faults, overrides=overrides)


@pytest.mark.processes
@pytest.mark.extended("starts real processes")
def test_a_run_keeps_messages_in_memory_if_faults_strike_only_processes():
    result = run_in_one_group({"event": [CRASH]})
    assert (result.values["a"], result.messages) == (True, 22)
    assert result.notices == ["the run ended before 1 of its 1 faults could happen"]


@pytest.mark.processes
@pytest.mark.extended("starts real processes")
def test_a_run_delays_the_messages_within_a_host_and_says_that_it_falls_back():
    result = run_in_one_group({"delay": [0.02, 0.03]})
    assert result.ended_at > 22 * 0.02
    assert ["falls back to shared connections: [faults]" in text for text in result.notices] == [True]


def load(connections="group", **overrides):
    overrides["broker.connections"] = connections
    return scenario_from_arguments(EDGE, agent=describe(agents.chatter), overrides=overrides)


@pytest.mark.parametrize(
    ("faults", "stays_local"),
    [
        ({"event": [CRASH]}, True),
        ({"storm": {"between": [0, 1], "pause": 2}}, True),
        ({"loss": 0.1}, False),
        ({"event": [{"kind": "broker-kill", "at": 1}]}, False),
        ({"storm": {"between": [0, 1], "broker_kill": 1}}, False),
    ],
)
def test_only_faults_of_the_network_make_a_run_fall_back_and_it_says_so(faults, stays_local):
    loaded, notices = load(faults=faults), []
    warn_of_fallback(loaded, 1, notices.append)
    assert (uses_local_delivery(loaded), not notices) == (stays_local, stays_local)


def test_groups_leave_the_rules_alone_so_that_stores_resume():
    assert load("group").parts("run")["a"].digest() == load("host").parts("run")["a"].digest()


@pytest.mark.parametrize("connections", ["host", "group"])
def test_containers_learn_of_groups_from_their_start_message(connections):
    loaded = load(connections)
    plan = plan_deployment(loaded, 1, None)
    start = json.loads(generate_secret_files(loaded, plan, "run")[f"{plan.seats[0].service}.json"])
    assert start.get("local_delivery", False) == (connections == "group")
    assert "party" not in start
