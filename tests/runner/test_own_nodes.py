"""Test that a protocol function sees the graph as a plain loop over networkx does."""

import json
import random
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.runner.node_protocols import ROUNDS, describe, draw_inputs, mix, mix_in_a_loop, spell_out
from vicinal._cli.entry_point import main
from vicinal.mechanisms import Allocation, DirectMechanism, Say, survey, together
from vicinal.topologies import ScenarioError, load_scenario

NODES = {
    "integers": [10, 9, 0, -1, 2],
    "tuples": [(1, 0), (0, 10), (0, 2), (0, (1, "a")), ()],
    "strings": ["Bus 2", "Bus 10", "10.0.0.1", "b", "7"],
    "mixed": ["a", 10, (0, 1), 2.5, 2],
}
DESCRIBE = {"agent": "tests.runner.node_protocols:describe"}
LOCKSTEP = {"lockstep": True, "plot": False}


@pytest.fixture(autouse=True)
def _importable_protocols(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]))


def draw_graph(kind, directed, seed):
    """Return a shuffled cycle with two chords, whose nodes and edges are in no sorted order."""
    rng = random.Random(seed)
    graph = nx.DiGraph() if directed else nx.Graph()
    graph.add_nodes_from(rng.sample(NODES[kind], 5))
    nx.add_cycle(graph, rng.sample(NODES[kind], 5))
    graph.add_edges_from(rng.sample(NODES[kind], 2) for _ in range(2))
    return graph


def assert_equal_to_the_loop(graph, seed, **options):
    inputs = draw_inputs(graph, seed)
    result = vicinal.run(graph, agent=mix, private=inputs, rules={"rounds": ROUNDS}, plot=False, **options)
    expected = spell_out(mix_in_a_loop(graph, inputs))
    assert spell_out(result.values) == expected
    assert spell_out(vicinal.open_run(result.run_dir).values) == expected
    assert [notice.name for notice in result.notices if notice.name != "faults"] == []
    return result


@pytest.mark.extended(but=["integers-undirected", "mixed-directed"])
@pytest.mark.parametrize("directed", [False, True], ids=["undirected", "directed"])
@pytest.mark.parametrize("kind", NODES)
def test_lockstep_equals_the_loop(kind, directed):
    for seed in range(2):
        assert_equal_to_the_loop(draw_graph(kind, directed, seed), seed, lockstep=True)


@pytest.mark.extended(but=["mixed-directed"])
@pytest.mark.parametrize("directed", [False, True], ids=["undirected", "directed"])
@pytest.mark.parametrize("kind", NODES)
def test_virtual_time_with_crashes_equals_the_loop(kind, directed):
    graph = draw_graph(kind, directed, 2)
    first, second, *_ = graph
    crashes = [
        {"kind": "crash", "at": 0.25, "agents": [first], "down": 0.2},
        {"kind": "crash", "at": 0.35, "agents": [second], "down": 0.1},
    ]
    overrides = {
        "faults": {"latency": 0.1, "event": crashes},
        "recovery": {"restart": True, "durable": "snapshot"},
    }
    result = assert_equal_to_the_loop(graph, 2, virtual=True, overrides=overrides)
    assert result.restarts == 2


@pytest.mark.broker
@pytest.mark.processes
@pytest.mark.extended(but=["mixed-True-group"])
@pytest.mark.parametrize(
    ("kind", "directed", "connections"),
    [
        ("mixed", True, "group"),
        ("tuples", False, "group"),
        ("integers", True, "agent"),
        ("strings", False, "agent"),
    ],
)
def test_processes_and_groups_equal_the_loop(kind, directed, connections):
    overrides = {"broker.connections": connections}
    result = assert_equal_to_the_loop(draw_graph(kind, directed, 3), 3, hosts=2, overrides=overrides)
    assert main(["check", str(result.run_dir)]) == 0


def list_senders(source, **arguments):
    result = vicinal.run(source, **arguments, **LOCKSTEP)
    return [(node, senders) for node, senders, _ in result.values.values()]


@pytest.mark.parametrize(
    ("topology", "senders"),
    [
        (
            {"edges": [[10, 2], [2, "x"], ["x", 10]], "directed": True},
            [(10, ("x",)), (2, (10,)), ("x", (2,))],
        ),
        ({"edges": {"2": [1], "1": [2]}}, [(2, (1,)), (1, (2,))]),
        ({"nodes": ["2", "1"], "edges": [["1", "2"]]}, [("2", ("1",)), ("1", ("2",))]),
        ({"generator": "directed-ring", "agents": 3}, [(0, (1,)), (1, (2,)), (2, (0,))]),
    ],
    ids=["list", "table", "texts", "generator"],
)
def test_a_scenario_has_integers_where_it_gives_them(topology, senders):
    assert list_senders({"topology": topology, "mechanism": DESCRIBE}) == senders


@pytest.mark.parametrize(
    ("text", "senders"),
    [
        ("10 -> 2\n2 -> 3\n3 -> 10\n", [(10, (3,)), (2, (10,)), (3, (2,))]),
        ("10 -> 02\n02 -> 3\n3 -> 10\n", [("10", ("3",)), ("02", ("10",)), ("3", ("02",))]),
        (",a,b,c\na,0,1,0\nb,0,0,1\nc,1,0,0\n", [("a", ("b",)), ("b", ("c",)), ("c", ("a",))]),
    ],
    ids=["integers", "a leading zero", "matrix"],
)
def test_a_graphs_file_is_read_alike_by_a_scenario_and_by_run(tmp_path, text, senders):
    path = tmp_path / ("graph.csv" if "," in text else "graph.txt")
    path.write_text(text)
    keys = {"rows": "receivers"} if "," in text else {}
    assert list_senders({"topology": {"file": str(path), **keys}, "mechanism": DESCRIBE}) == senders
    overrides = {f"topology.{key}": value for key, value in keys.items()}
    assert list_senders(path, agent=describe, overrides=overrides) == senders


def test_a_row_of_a_matrix_says_whom_its_agent_listens_to():
    matrix = np.array([[0, 1, 0], [0, 0, 1], [1, 0, 0]])
    assert list_senders(matrix, agent=describe) == [(0, (1,)), (1, (2,)), (2, (0,))]


def test_a_scenario_names_the_agents_of_a_generator_by_node_or_by_id():
    scenario = {
        "topology": {"generator": "path", "agents": 2},
        "mechanism": DESCRIBE,
        "environment": {"values": {"0": 5, "a01": 6}},
        "faults": {"slow": {"1": 2.0}, "event": [{"kind": "pause", "at": 0, "agents": [0], "lasts": 0.1}]},
    }
    assert vicinal.run(scenario, virtual=True, plot=False).values == {0: (0, (1,), 5), 1: (1, (0,), 6)}


def test_a_stored_scenario_keeps_its_hash_and_its_arrows():
    result = vicinal.run(draw_graph("mixed", True, 0), agent=describe, **LOCKSTEP)
    stored = load_scenario(f"{result.run_dir}/resolved.json")
    assert stored.hash == json.loads(Path(result.run_dir, "meta.json").read_text())["hash"]
    assert vicinal.run(stored, agent=describe, **LOCKSTEP).values == result.values


def test_an_agent_gets_only_the_nodes_of_its_neighbours(tmp_path):
    path = tmp_path / "path.json"
    path.write_text(json.dumps({"topology": {"edges": [[7, 8], [8, 4321]]}, "mechanism": DESCRIBE}))
    config = load_scenario(path).parts("run")["7"]
    assert "4321" not in json.dumps(config.as_dict())


def swap_pair(config):
    yield Say(None)
    return config.private[::-1]


def is_swapped(net):
    return net.results == {(0, 1): (2, 1), (0, 0): (4, 3)}


def test_expected_conditions_and_frames_take_nodes_and_tuples():
    result = vicinal.run(
        [((0, 1), (0, 0))],
        agent=swap_pair,
        private={(0, 1): (1, 2), (0, 0): (3, 4)},
        expected=lambda inputs: {(row, column): pair[::-1] for (row, column), pair in inputs.items()},
        overrides={"mechanism.eventually": [f"{__name__}:is_swapped"]},
        **LOCKSTEP,
    )
    assert [check.verdict for check in result.checks[:2]] == ["pass", "pass"]
    assert (result.mean, result.worst_agent in result.values) == (2.5, True)
    frame = result.to_frame("pandas")
    assert (list(frame["agent"]), list(frame["value.0"])) == ([(0, 1), (0, 0)], [2, 4])
    assert main(["check", str(result.run_dir)]) == 0


def echo_world(config):
    actions = yield {node: {node: config.rules[node]} for node in config.agents}
    while True:
        actions = yield dict.fromkeys(config.agents, actions)


def act_once(config):
    return (yield from config.world.act(config.world.reading))


def test_a_world_gets_and_gives_nodes():
    rules = {10: "a", (0, 1): "b"}
    result = vicinal.run([(10, (0, 1))], agent=act_once, world=echo_world, rules=rules, **LOCKSTEP)
    assert spell_out(result.values[10]) == spell_out({10: {10: "a"}, (0, 1): {(0, 1): "b"}})


def estimate_zero(config):
    for _ in range(3):
        yield Say(None, record={"estimate": 0.0})
    return 0


@pytest.mark.extended("draws two figures")
def test_a_figure_takes_nodes_and_draws_the_users_arrows():
    result = vicinal.run(nx.cycle_graph([10, (0, 1), 2], nx.DiGraph), agent=estimate_zero, **LOCKSTEP)
    assert len(result.plot("estimate", agents=[(0, 1)]).axes[0].lines) == 1
    marks = [text for text in result.plot("graph").axes[0].texts if hasattr(text, "xy")]
    places = {text.get_text(): text.xy for text in marks if text.get_text()}
    arrows = [(text.xyann, text.xy) for text in marks if not text.get_text()]
    assert (places["10"], places["(0, 1)"]) in arrows


def test_watch_gets_nodes():
    seen = set()
    vicinal.run([(10, (0, 1))], agent=describe, watch=lambda node, _: seen.add(node), **LOCKSTEP)
    assert seen == {10, (0, 1)}


def greet_neighbours(config):
    def greet(resume):
        while True:
            yield Say(to=dict.fromkeys(config.out_neighbours, "hello"))

    routes = yield from together(lambda resume: survey(config.agent), greet)
    return routes.distance


def test_the_bundled_helpers_take_nodes():
    result = vicinal.run(nx.path_graph(3), agent=greet_neighbours, **LOCKSTEP)
    assert result.values == dict(nx.shortest_path_length(nx.path_graph(3)))


def count_hops(config):
    yield Say(None)
    return sum(abs(a - b) for a, b in zip(config.agent, config.rules["to"], strict=True)) + (
        config.agent == config.rules["to"]
    )


@pytest.mark.extended("two runs")
def test_a_sweep_takes_nodes():
    graph = nx.grid_2d_graph(1, 3)
    grid = {"mechanism.rules.to": [(0, 0), (0, 1)]}
    table = vicinal.sweep(graph, grid, agent=count_hops, rules={"to": (0, 0)}, lockstep=True)
    assert list(table["mean"]) == pytest.approx([4 / 3, 1.0])  # (1 + 1 + 2) / 3 and (1 + 1 + 1) / 3


def send_to_text(config):
    yield Say(to={"1": None})


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ([(frozenset({1}), 2)], r"the graph has the node frozenset\(\{1\}\)"),
        ([((1, None), 2)], r"the graph has the node \(1, None\)"),
    ],
)
def test_an_unusable_node_is_refused_by_name(source, message):
    with pytest.raises(ScenarioError, match=message):
        vicinal.run(source, describe, **LOCKSTEP)


def test_a_direct_message_to_an_id_is_refused():
    with pytest.raises(
        vicinal.RunFailed, match=r"names '1', which is not a neighbour; expected one of \(1,\)"
    ):
        vicinal.run([(0, 1)], agent=send_to_text, **LOCKSTEP)


class Gift(DirectMechanism[float]):
    native: bool = False

    def protocol(self, agent, private, routes):
        yield Say(None)
        return Allocation([float(self.native)])

    def utility(self, private, allocation):
        return private * allocation[0]


def test_a_mechanism_may_name_a_setting_like_a_key_of_stored_functions():
    result = vicinal.run([(0, 1)], agent=Gift, private={0: 1.0, 1: 2.0}, rules={"native": True}, **LOCKSTEP)
    assert list(result.to_frame("pandas")["allocation"]) == [1.0, 1.0]


def name_agent(config):
    yield from config.world.act()
    return config.world.reading


def read_names(actions):
    return {3: 1, (0, 0): 2, "Bus 1": 3}


def has_readings(net):
    return [net.results[node] for node in (3, (0, 0), "Bus 1")] == [1, 2, 3]


def test_readings_conditions_and_stored_results_accept_the_names_of_nodes():
    result = vicinal.run(
        [(3, (0, 0)), (3, "Bus 1")],
        agent=name_agent,
        world=read_names,
        overrides={"mechanism.eventually": [f"{__name__}:has_readings"]},
        **LOCKSTEP,
    )
    assert result.checks[0].verdict == "pass"
    assert main(["check", str(result.run_dir)]) == 0
    stored = vicinal.open_run(result.run_dir)
    assert [stored.values[node] for node in (3, (0, 0), "Bus 1")] == [1, 2, 3]
    assert list(stored.values) == list(stored.to_frame("pandas")["agent"]) == [3, (0, 0), "Bus 1"]
