"""An agent knows the attributes of its own node and edges, and no others."""

import json
import math
import random
from dataclasses import dataclass

import networkx as nx
import numpy as np
import pytest

import vicinal
from vicinal import Say
from vicinal.node.protocol import AgentConfig
from vicinal.topologies import ScenarioError, load_scenario
from vicinal.topologies._python_api.from_python import scenario_from_arguments


def report(config):
    yield Say(0)
    return config.in_edges, config.out_edges, config.attributes


def run(source, protocol=report, mode="lockstep", **options):
    modes = {mode: True} if mode != "processes" else {}
    return vicinal.run(source, protocol, **modes, **options)


def as_networkx_has_it(graph):
    graph = graph.to_directed()
    return {i: (dict(graph.pred[i]), dict(graph[i]), graph.nodes[i]) for i in graph}


def make_roads(kind=nx.DiGraph):
    graph = kind([(10, 2, {"weight": 0.1}), (2, (0, 1), {"weight": 7, "name": "B 1"}), ((0, 1), 10, {})])
    graph.add_edges_from([(2, 10, {"weight": 3.0}), (2, 2, {"weight": 9}), (10, 10, {})])
    graph.nodes[2]["pos"] = (0.5, 1)
    return graph


@pytest.mark.parametrize("kind", [nx.Graph, nx.DiGraph])
@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
def test_agents_get_the_dicts_of_networkx(kind, mode):
    assert run(make_roads(kind), mode=mode).values == as_networkx_has_it(make_roads(kind))


@pytest.mark.processes
def test_processes_get_the_attributes_and_the_run_stores_them(tmp_path):
    result = run(make_roads(), report, mode="processes", out=tmp_path / "run")
    assert result.values == as_networkx_has_it(make_roads())
    assert run(load_scenario(tmp_path / "run" / "resolved.json")).values == result.values


def test_a_configuration_holds_nothing_of_other_nodes_and_edges():
    graph = nx.Graph([(0, 1, {"w": "mine"}), (0, 2), (1, 2, {"w": "theirs"}), (1, 1, {"w": "theirs"})])
    graph.nodes[1]["w"] = "theirs"
    text = json.dumps(scenario_from_arguments(graph, agent=report).parts("run")["0"].as_dict())
    assert "mine" in text
    assert "theirs" not in text


def test_each_agent_changes_only_its_own_copy():
    def append(config):
        config.in_edges[1 - config.agent]["seen"].append(config.agent)
        yield Say(0)
        return config.in_edges[1 - config.agent]["seen"]

    assert run(nx.Graph([(0, 1, {"seen": []})]), append).values == {0: [0], 1: [1]}


def test_values_that_json_lacks_keep_their_types():
    def describe(config):
        yield Say(0)
        return repr(config.attributes)

    graph = nx.path_graph(2)
    graph.add_node(
        0, a=math.inf, b=math.nan, c=1 - 2j, d={(0, 1): {3}}, e=np.eye(2, dtype="f4"), f=2**70, g=b"x"
    )
    assert run(graph, describe).values[0] == repr(graph.nodes[0])


def make_cyclic_list():
    items = []
    items += [items] * 50
    return items


@pytest.mark.parametrize(
    ("weights", "reason"),
    [
        ([object()], "no plain data"),
        ([make_cyclic_list()], "no plain data"),
        ([np.zeros(300_000)], "too large"),
        ([1, 2], "differs between the parallel edges of 0 and 1"),
    ],
)
def test_an_attribute_that_cannot_be_sent_raises_only_when_it_is_used(weights, reason):
    def add(config):
        yield Say(0)
        return sum(edge.get(config.rules["name"], 1) for edge in config.in_edges.values())

    graph = nx.MultiGraph([(0, 1, {"weight": weight, "length": 5}) for weight in weights])
    assert run(graph, add, rules={"name": "length"}).values == {0: 5, 1: 5}
    with pytest.raises(vicinal.RunFailed, match=f"'weight'.*{reason}"):
        run(graph, add, rules={"name": "weight"})


def test_the_hash_omits_attributes():
    graphs = nx.Graph([(0, 1)]), nx.Graph([(0, 1, {"weight": 2})])
    assert len({scenario_from_arguments(g, agent=report).hash for g in graphs}) == 1


@pytest.mark.parametrize("kind", [nx.Graph, nx.DiGraph])
def test_a_scenario_lists_weights_and_attributes(kind):
    edges = [[1, 2, 0.5], [2, "a b", {"cost": 3}], ["a b", 1], [1, 1]]
    topology = {"edges": edges, "directed": kind is nx.DiGraph, "attributes": {"nodes": {"a b": {"load": 4}}}}
    graph = kind([(1, 2, {"weight": 0.5}), *edges[1:]])
    graph.add_node("a b", load=4)
    assert run({"topology": topology}).values == as_networkx_has_it(graph)


def test_handwritten_attributes_are_validated():
    with pytest.raises(ScenarioError, match=r"topology\.attributes\.edges\.1\.2: got 5"):
        run({"topology": {"edges": [[1, 2]], "attributes": {"edges": {"1": {"2": 5}}}}})
    stray = {"nodes": {"3": {"load": 1}}, "edges": {"1": {"3": {"weight": 5}}}}
    (notice,) = run({"topology": {"edges": [[1, 2]], "attributes": stray}}).notices
    assert notice.name == "unused-input"
    assert "nodes.3" in notice
    assert "edges.1.3" in notice


def test_neighbours_need_edges_in_both_directions():
    def list_neighbours(config):
        yield Say(0)
        return config.neighbours

    assert run(nx.path_graph(3), list_neighbours).values == {0: (1,), 1: (0, 2), 2: (1,)}
    with pytest.raises(vicinal.RunFailed, match=r"AttributeError.*in_neighbours.*out_neighbours"):
        run(nx.cycle_graph(3, nx.DiGraph), list_neighbours)


def draw(config, resume=None):
    offset = config.random.random()
    done, total = resume or (0, 0.0)
    for k in range(done, 300):
        yield Say(0, snapshot=(k, total))
        total += config.random.random()
    return total + offset


def test_random_numbers_depend_on_the_seed_and_the_agent():
    values = run(nx.path_graph(2), draw, seed=3).values
    for agent in (0, 1):
        generator = random.Random(f"agent 3 {agent}")  # stored runs rely on this seed
        assert values[agent] == pytest.approx(sum(generator.random() for _ in range(301)))


def test_random_numbers_survive_a_crash():
    crash = {"kind": "crash", "at": 1.0, "agents": [0], "down": 0.1}  # round 100, after a snapshot was due
    overrides = {
        "faults": {"delay": [0.01, 0.01], "event": [crash]},
        "recovery": {"restart": True, "durable": "round"},
    }
    result = run(nx.path_graph(2), draw, "virtual", overrides=overrides)
    assert result.restarts
    assert result.values == run(nx.path_graph(2), draw).values


def test_a_subclass_may_use_the_new_names():
    @dataclass(frozen=True, kw_only=True)
    class Mine(AgentConfig):
        neighbours: int
        random: int = 2

    config = Mine("a", "run", (), (), {}, {}, neighbours=1)
    assert (config.neighbours, config.random) == (1, 2)
