"""A condition sees the user's graph as ``net.graph``."""

import asyncio
import json
import pickle
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal.node._values.given_graph import GivenGraph


def in_rounds(config):
    yield vicinal.Say(None)
    return config.agent % 2


async def at_once(node):
    return node.id % 2


async def idle(node):
    await asyncio.sleep(2)


def silent(config):
    yield vicinal.Say(None)


def is_proper(net):
    return all(net.results[a] != net.results[b] for a, b in net.graph.edges)


def weighs_three(net):
    return net.graph.size("weight") == 3 and net.graph.graph["root"] == ("a", 1)


def simulate(graph, condition):
    with vicinal.Simulation(graph, idle, duration=3, eventually=[condition]) as simulation:
        return simulation.run()


def run_in_rounds(graph, condition):
    vicinal.run(graph, silent, eventually=[condition], lockstep=True)


def run_virtually(graph, condition, **options):
    vicinal.run(graph, idle, always=[condition], virtual=True, **options)


def read_graph(call, graph, **options):
    seen = []
    call(graph, lambda net: seen.append(net.graph) is None, **options)
    return seen[-1]


@pytest.mark.extended("starts real processes", but=["lockstep", "virtual"])
@pytest.mark.parametrize(
    ("agent", "mode"),
    [
        pytest.param(in_rounds, {"lockstep": True}, id="lockstep"),
        pytest.param(at_once, {"virtual": True}, id="virtual"),
        pytest.param(in_rounds, {}, id="processes", marks=pytest.mark.processes),
        pytest.param(at_once, {}, id="async processes", marks=pytest.mark.processes),
    ],
)
def test_a_condition_finds_neighbours_of_one_colour(agent, mode, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]))  # a dependency also installs `tests`
    assert vicinal.run(nx.path_graph(3), agent, eventually=[is_proper], **mode).passed
    with pytest.raises(vicinal.Failure, match="is_proper"):
        vicinal.run(nx.cycle_graph(3), agent, eventually=[is_proper], **mode)


@pytest.mark.parametrize("call", [simulate, run_in_rounds, run_virtually])
@pytest.mark.parametrize("kind", [nx.Graph, nx.DiGraph])
def test_it_has_the_nodes_in_their_order_the_arrows_and_the_attributes(call, kind):
    graph = kind(name="ring", root=(1, 2), limits={7: None})
    graph.add_nodes_from([("z", {"role": ("root", 1)}), ((1, 2), {}), (7, {"load": 0.5})])
    graph.add_edges_from([(7, "z", {"weight": 2}), ("z", (1, 2), {}), ((1, 2), 7, {}), (7, 7, {"on": True})])
    seen = read_graph(call, graph)
    assert type(seen) is kind
    assert seen.graph == graph.graph
    assert list(seen.nodes(data=True)) == list(graph.nodes(data=True))
    assert nx.to_dict_of_dicts(seen) == nx.to_dict_of_dicts(graph)
    assert list(seen.to_undirected(as_view=False).degree) == list(graph.to_undirected().degree)


@pytest.mark.parametrize("call", [simulate, run_in_rounds])
def test_a_matrix_keeps_the_weights_of_both_directions(call):
    seen = read_graph(call, np.array([[0.0, 1.0], [3.0, 0.0]]))
    assert sorted(seen.edges(data="weight")) == [(0, 1, 3.0), (1, 0, 1.0)]


def test_it_keeps_the_nodes_and_edges_that_are_down():
    faults = {"event": [{"kind": "leave", "at": 0.5, "agents": [2]}]}
    assert list(read_graph(run_virtually, nx.path_graph(3), faults=faults).edges) == [(0, 1), (1, 2)]


def test_it_is_read_only_but_its_copies_and_the_users_graph_are_not():
    graph = nx.Graph([(0, 1, {"weight": 1})])
    seen = read_graph(run_in_rounds, graph)
    with pytest.raises(nx.NetworkXError, match="Frozen"):
        seen.add_edge(0, 2)
    for table in (seen.nodes[0], seen[0][1], seen.graph):
        with pytest.raises(TypeError, match=r"net\.graph\.copy\(\)"):
            table["weight"] = 2
    for other in (seen.copy(), seen.to_directed(), graph):
        other.add_edge(0, 1, weight=2)
    assert seen[0][1] == {"weight": 1}


def test_it_is_built_only_if_a_condition_reads_it_and_then_once_for_a_run(monkeypatch):
    builds = []
    build = GivenGraph.build
    monkeypatch.setattr(GivenGraph, "build", lambda given: builds.append(1) or build(given))
    run_virtually(nx.path_graph(2), lambda net: net.now >= 0)
    assert not builds
    run_virtually(nx.path_graph(2), lambda net: len(net.graph) == 2)
    assert len(builds) == 1


def test_the_last_snapshot_of_a_simulation_can_be_pickled_with_its_graph():
    net = simulate(nx.path_graph(2), lambda net: True)
    assert list(pickle.loads(pickle.dumps(net)).graph.edges) == [(0, 1)]


@pytest.mark.parametrize("agent", [silent, idle])
def test_check_sees_the_graph_of_the_run(agent, capsys):
    graph = nx.Graph([("a", "b", {"weight": 3})], root=("a", 1))
    result = vicinal.run(graph, agent, eventually=[weighs_three], virtual=True)
    assert main(["check", result.run_dir, "--json"]) == 0
    checks = json.loads(capsys.readouterr().out)["lines"]
    assert {check["verdict"] for check in checks if check["name"] == "weighs_three"} == {"pass"}


def test_vicinals_own_notes_are_no_attributes_of_the_graph(tmp_path):
    (tmp_path / "edges.txt").write_text("a b 2\nb c 1\n")
    assert read_graph(run_in_rounds, tmp_path / "edges.txt").graph == {}
    assert read_graph(simulate, [(0, 1, 2.0)]).graph == {}


@pytest.mark.extended("writes a project")
def test_a_project_without_conditions_reveals_no_attribute_of_the_whole_graph(tmp_path):
    graph = nx.Graph([(0, 1)], customer="Northwind", reader=object())
    project = vicinal.compose(graph, silent, page=False, out=tmp_path / "project")
    assert "attributes" not in (project / "scenario.toml").read_text()
    assert not (project / "secrets" / "values.json").exists()


@pytest.mark.extended("sweeps")
def test_a_sweep_gives_each_run_the_attributes_of_its_graph():
    def draw(weight):
        return nx.Graph([("a", "b", {"weight": weight})], root=("a", 1))

    options = {"eventually": [weighs_three], "lockstep": True, "jobs": 1, "out": False}
    assert list(vicinal.sweep(draw, silent, grid={"weight": [3]}, **options)["verdict"]) == ["kept"]
