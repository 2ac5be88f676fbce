"""Test users' functions on graphs that are not connected: a leader with followers, islands, and no links."""

import asyncio
import logging
import time
from pathlib import Path

import networkx as nx
import numpy as np
import pandas as pd
import pytest

import vicinal
from vicinal import averages
from vicinal._cli.entry_point import main
from vicinal._show.graph_layout import lay_out_graph
from vicinal.interface.errors import ScenarioError
from vicinal.mechanisms import Say
from vicinal.runner._check.run_checks import verify_run_directory
from vicinal.topologies._graphs.terminal_drawing import draw
from vicinal.topologies._python_api.from_python import scenario_from_arguments

INPUTS = {"a": 24.0, "b": 2.0, "c": 0.0, "d": 8.0, "e": 3.0, "f": 7.0}
LEADER = nx.DiGraph([("a", "b"), ("b", "c"), ("c", "d"), ("a", "e"), ("e", "f")])
ISLANDS = nx.Graph({"a": ["c"], "c": ["e"], "b": ["d"], "f": []})
# An island agrees on the mean with the weights 1 + degree: (2 * 24 + 3 * 0 + 2 * 3) / 7.
ISLAND_MEANS = dict.fromkeys("ace", 54 / 7) | {"b": 5.0, "d": 5.0, "f": 7.0}
CASES = {
    "leader": (LEADER, 24.0, "the other agents' messages never reach {a}"),
    "islands": (ISLANDS, ISLAND_MEANS, "its 3 islands {f}, {b, d}, {a, c, e}"),
    "no-links": (nx.empty_graph(INPUTS), INPUTS, "it has no edges"),
}
STORM = {"crash": 1, "amnesia": 1, "cut": 1, "between": [0.1, 0.3], "lasts": [0.1, 0.2]}
MODES = {
    "lockstep": {"lockstep": True},
    "faults": {
        "virtual": True,
        "rules": {"takes": 0.01},  # or agents without links would end before the first fault
        "overrides": {"faults": {"loss": 0.1, "storm": STORM}, "recovery.restart": True},
    },
}


def follow(config):
    x = config.private
    for _ in range(40):
        if "pause" in config.rules:
            time.sleep(config.rules["pause"])  # stands for a long computation
        heard = yield Say(x, record={"estimate": x}, takes=config.rules.get("takes", 0.0))
        x = (x + sum(heard.messages.values())) / (1 + len(heard.messages))
    return x


def count_rounds(config):
    for _ in range(config.private):
        yield Say(1, kind=f"of-{config.private}" if config.rules.get("own_kind") else "")
    return config.private


async def list_senders(node):
    node.broadcast("hello")
    await asyncio.sleep(1)
    return len([await node.receive() for _ in node.in_neighbours])


@pytest.fixture
def importable_tests(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]))


def run(graph, agent=follow, **options):
    return vicinal.run(graph, agent, **{"private": INPUTS, **options})


def check(result):
    """Return the names of the checks of `vicinal check` that do not pass."""
    lines = verify_run_directory(Path(result.run_dir)).lines
    assert "replay" in [line.name for line in lines]
    return [line.name for line in lines if line.verdict not in ("pass", "shown")]


@pytest.mark.extended(but=["leader-faults", "islands-lockstep", "no-links-faults"])
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("case", CASES)
def test_a_protocol_reaches_its_limit_with_a_notice_and_passes_the_check(case, mode, caplog):
    graph, expected, notice = CASES[case]
    result = run(graph, expected=expected, **MODES[mode])
    assert result.passed
    assert caplog.text.count(notice) == 1
    assert check(result) == []


def test_a_wrong_value_on_the_smallest_island_fails_the_run_and_the_check():
    result = run(ISLANDS, expected=ISLAND_MEANS | {"f": 7.1}, lockstep=True)
    assert not result.passed
    assert check(result) == ["expected", "stored-result"]  # the latter is not compared after a failure


def test_a_strongly_connected_graph_gets_no_notice(caplog):
    run(nx.cycle_graph(INPUTS, nx.DiGraph), lockstep=True)
    assert not [record for record in caplog.records if record.levelno >= logging.WARNING]


@pytest.mark.extended(only=["virtual"])
@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
def test_each_island_has_its_own_kind_and_last_round(mode):
    rounds = dict.fromkeys("ace", 2) | {"b": 5, "d": 5, "f": 0}
    result = run(ISLANDS, count_rounds, private=rounds, rules={"own_kind": True}, **{mode: True})
    assert result.values == rounds
    assert [component.rounds for component in result.components] == [2, 5, 1]
    assert (result.rounds, result.diameter, result.messages) == (5, 2, 4 * 2 + 2 * 5)
    assert check(result) == []


def test_the_test_network_compares_each_island_with_lockstep(virtual_network):
    def by_degree(config):
        for _ in range(1 + len(config.in_neighbours)):
            yield Say(1)
        return config.agent

    network = virtual_network({"a": ["b"], "c": []}, by_degree)
    network.run()
    network.assert_equals_lockstep()
    assert network.lockstep().rounds == 2


def test_a_restart_of_the_fast_island_does_not_hide_the_slow_one():
    amnesia = {"faults.event": [{"kind": "amnesia", "at": 0.2, "agents": ["b"]}], "recovery.restart": True}
    result = run(ISLANDS, expected=ISLAND_MEANS, virtual=True, overrides=amnesia)
    assert [component.epoch for component in result.components] == [0, 1, 0]
    # The ends of the path are 10.5 / 2^k from their mean, which is below 1e-6 * 54 / 7 from k = 21.
    assert result.rounds_to_tolerance == 21


@pytest.mark.extended(but=["no-links"])
@pytest.mark.parametrize("case", CASES)
def test_async_agents_hear_their_neighbours_with_a_notice(case, caplog):
    graph, _, notice = CASES[case]
    senders = dict(graph.to_directed().in_degree)
    assert vicinal.Simulation(graph, list_senders).run().results == senders
    assert vicinal.run(graph, list_senders, duration=2, virtual=True).values == senders
    assert caplog.text.count(notice) == (2 if graph.edges else 1)


@pytest.mark.parametrize("case", CASES)
@pytest.mark.parametrize("bundled", [{"capacities": [1.0]}, {"agent": averages.ratio}])
def test_bundled_code_refuses_the_graph(case, bundled):
    with pytest.raises(ScenarioError, match=r"expected a (strongly )?connected graph"):
        vicinal.run(CASES[case][0], **bundled, lockstep=True)


def test_a_sweep_names_a_graph_of_its_grid_that_is_not_connected(caplog, capsys):
    folder = run([("a", "b")], private={"a": 0, "b": 4}, expected=2, lockstep=True).run_dir
    scenario = f"{folder}/resolved.json"
    rows = vicinal.sweep(scenario, grid={"topology.edges": [[["a", "b"]], []]}, seeds=[0], lockstep=True)
    assert list(rows["distance"]) == [0, 1]
    assert caplog.text.count("the graph is not connected") == 1
    main(["sweep", scenario, "--set", "topology.edges=[]", "--seeds", "0", "--jobs", "1", "--lockstep"])
    assert capsys.readouterr().err.count("the graph is not connected") == 1


def test_a_file_is_used_whole_unless_its_largest_component_is_asked_for(tmp_path):
    file = tmp_path / "links.txt"
    file.write_text("a c\nc e\nb d\n")
    assert len(run(file, private=dict.fromkeys("abcde", 1), lockstep=True).values) == 5
    largest = {"topology.component": "largest"}
    assert len(run(file, private=dict.fromkeys("ace", 1), overrides=largest, lockstep=True).values) == 3


def test_the_largest_component_is_not_advised_if_it_is_a_single_agent(tmp_path):
    file = tmp_path / "chain.dot"
    file.write_text("digraph { b -> a; c -> b }")
    with pytest.raises(ScenarioError, match=r"sends to j; topology\.directed = false lets edges"):
        vicinal.run(file, agent="private-goods")


RING = [(1, 0), (0, 2), (2, 1)]
CHAIN = [(1, 0), (2, 1)]
BOTH_WAYS = [(0, 1), (1, 0)]
DIRECTED_SOURCES = {
    "list": (RING, RING),
    "opposite-edges": (BOTH_WAYS, BOTH_WAYS),
    "weighted": ([(a, b, 0.5) for a, b in RING], RING),
    "array": (np.array(RING), RING),
    "frame": (pd.DataFrame(RING, columns=["source", "target"]), RING),
    "dict": ({0: [], 1: [0], 2: [1]}, CHAIN),
    "triangular": (np.eye(3, k=1), CHAIN),
    "labelled": (pd.DataFrame(np.eye(3, k=1)).replace(0, np.nan), CHAIN),
    "symmetric": (1 - np.eye(2), BOTH_WAYS),
    "nx.Graph": (nx.path_graph(2), BOTH_WAYS),
}


@pytest.mark.parametrize("case", DIRECTED_SOURCES)
def test_edges_that_are_declared_directed_keep_their_directions(case):
    source, edges = DIRECTED_SOURCES[case]
    loaded = scenario_from_arguments(source, agent=follow, overrides={"topology.directed": True})
    assert {(int(a), int(b)) for b, a in loaded.graph.edges} == set(edges)
    notices = " ".join(loaded.notes)
    assert "undirected" not in notices
    assert ("each edge goes both ways" in notices) == (case == "nx.Graph")


@pytest.mark.extended("repeats the grid of directions for a graph file, with listed edges")
def test_a_grid_can_declare_listed_edges_directed():
    problem = {"agent": follow, "private": {0: 0.0, 1: 0.0, 2: 7.0}, "expected": 7.0}
    rows = vicinal.sweep(CHAIN, {"topology.directed": (False, True)}, lockstep=True, **problem)
    # Without directions, agent 2 has the weight 2 of 7, so all reach 2.
    assert list(rows["distance"]) == pytest.approx([5 / 7, 0], abs=1e-9)


def test_a_one_sided_dict_stays_undirected_with_a_notice():
    loaded = scenario_from_arguments({"a": [], "b": ["a"]}, agent=follow)
    assert not loaded.directed
    assert "pass nx.DiGraph(neighbours), in which 'b' sends to 'a'" in loaded.notes[0]
    assert not scenario_from_arguments({"a": ["b"], "b": ["a"]}, agent=follow).notes


def test_a_follower_that_leaves_is_pointed_to_async_agents():
    leave = {"faults.event": [{"kind": "leave", "at": 0.5, "agents": ["d"]}]}
    with pytest.raises(ScenarioError, match=r"expected no leave.*only async agents can be removed"):
        run(LEADER, virtual=True, overrides=leave)
    assert vicinal.run(LEADER, list_senders, duration=2, virtual=True, overrides=leave).passed


def test_a_baseline_without_links_is_summarised_checked_and_drawn():
    result = run(nx.empty_graph(INPUTS), expected=12.0, virtual=True)
    assert "the error is 1.0e+00" in repr(result)  # a stays at 24
    assert "did not converge" not in repr(result)
    reasons = {line.name: line.reason for line in verify_run_directory(Path(result.run_dir)).lines}
    assert "worst of 6 components" in reasons["replay"]
    by_bytes, by_seconds = vicinal.plot({"one": result, "other": result}, x=["bytes", "seconds"]).axes
    point = by_bytes.lines[0]
    assert point.get_ydata().tolist() == [1]
    assert point.get_markevery() is None
    assert not point.get_clip_on()
    seconds, errors = by_seconds.lines[0].get_data()  # the agents take some time to start
    assert (seconds[0], seconds[-1], set(errors)) == (0, result.seconds, {1})


def test_the_label_of_a_colour_bar_fits_beside_a_path():
    figure = vicinal.plot(run(nx.path_graph(INPUTS), lockstep=True), "graph")
    figure.draw_without_rendering()
    label = figure.axes[1].yaxis.label.get_window_extent()
    assert 0 < label.y0 < label.y1 < figure.bbox.height


@pytest.mark.parametrize("case", CASES)
def test_a_drawing_gives_the_diameter_as_infinite(case):
    graph = CASES[case][0]
    assert "diameter infinite" in draw(graph.to_directed(), graph.is_directed())


def test_no_agent_is_placed_within_another_island():
    graph = nx.disjoint_union_all([nx.cycle_graph(9), nx.star_graph(4), nx.empty_graph(3), nx.path_graph(2)])
    places = lay_out_graph(graph.to_directed(), list(graph))
    for island in map(sorted, nx.connected_components(graph)):
        is_inside = ((places >= places[island].min(0)) & (places <= places[island].max(0))).all(1)
        assert np.flatnonzero(is_inside).tolist() == island


@pytest.mark.extended("simulates random faults")
def test_simulate_takes_islands_only_without_rounds(capsys):
    scenario = Path(run(ISLANDS, lockstep=True).run_dir) / "resolved.json"
    command = ["simulate", str(scenario), "--seeds", "0"]
    assert main(command) == 2
    assert "the graph has islands" in capsys.readouterr().err
    assert main([*command, "--set", "synchrony.mode=free"]) == 0


@pytest.mark.processes
@pytest.mark.usefixtures("importable_tests")
@pytest.mark.extended("real processes; the core crashes agents of this graph in virtual time")
def test_followers_reach_a_leader_whose_process_is_killed():
    crash = {
        "faults.event": [{"kind": "crash", "at": 0.5, "agents": ["a"], "down": 0.1}],
        "recovery": {"restart": True, "durable": "snapshot"},
    }
    result = run(LEADER, expected=24.0, rules={"pause": 0.05}, overrides=crash)
    assert result.passed
    assert result.restarts == 1


@pytest.mark.processes
@pytest.mark.usefixtures("importable_tests")
@pytest.mark.extended("computes for longer than the timeout")
def test_a_process_without_neighbours_is_not_stopped_as_silent():
    inputs = {0: 1.0, 1: 2.0}
    timeout = {"synchrony.step_timeout": 5}
    assert run(nx.empty_graph(2), private=inputs, rules={"pause": 0.2}, overrides=timeout).values[1] == 2.0


@pytest.mark.processes
@pytest.mark.extended("starts real processes")
async def test_the_fixture_runs_a_leader_and_an_island_in_processes(process_network):
    def list_senders(config):
        heard = yield Say(1)
        return sorted(heard.messages)

    reports = await process_network(nx.DiGraph({"a": [], "b": ["a"], "c": []}), list_senders)
    assert {i: report["result"] for i, report in reports.items()} == {"a": [], "b": ["a"], "c": []}
