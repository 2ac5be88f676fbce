"""Test what vicinal.explore, search and Simulation do by default, and how they name the nodes."""

import pickle
import random

import networkx as nx
import pytest

import vicinal

PAIR = [(0, 1)]


def draw_graph(kind, seed):
    """Return a ring with a chord, whose nodes are not in the order of their texts."""
    nodes = [(0, 10), (0, 2), (1, 1), (0, 1)] if kind == "tuples" else [10, 2, 33, 1]
    random.Random(seed).shuffle(nodes)
    graph = nx.cycle_graph(nodes, create_using=nx.DiGraph if kind == "arrows" else nx.Graph)
    graph.add_edge(nodes[0], nodes[2])
    return graph


async def greet(node):
    node.state["heard"] = {}
    node.broadcast({node.id: node.random.random()})
    async for message in node:
        node.state["heard"] |= message.body


def all_greeted(net):
    return all(state["heard"] for state in net.states.values())


def fail(call, *arguments, **options):
    with pytest.raises(vicinal.Failure) as caught:
        call(*arguments, **options)
    return caught.value


def describe(failure):
    return failure.check, failure.seed, failure.faults, failure.digest, failure.diagram


@pytest.mark.parametrize(("seed", "kind"), list(enumerate(["integers", "tuples", "arrows"])))
class TestEachKindOfGraph:
    def test_a_simulation_follows_its_nodes_and_arrows(self, seed, kind):
        graph = draw_graph(kind, seed)
        net = vicinal.Simulation(graph, greet, seed=seed, duration=1, faults={"duplicate": 0.3}).run()
        senders = graph.pred if graph.is_directed() else graph.adj
        heard = [(node, set(state["heard"])) for node, state in net.states.items()]
        assert heard == [(node, set(senders[node])) for node in graph]

    @pytest.mark.parametrize("call", ["search", "explore"])
    def test_a_simulation_repeats_the_failure_of_a_search(self, seed, kind, call):
        graph = draw_graph(kind, seed)
        options = {"duration": 1, "eventually": [all_greeted]}
        own = {"faults": {"loss": 0.6}} if call == "search" else {"seed": seed}
        found = fail(getattr(vicinal, call), graph, greet, shrink=False, **own, **options)
        simulation = vicinal.Simulation(graph, greet, seed=found.seed, faults=found.faults, **options)
        assert describe(fail(simulation.run)) == describe(found)

    def test_explore_holds_and_stalls_by_default(self, seed, kind):
        graph = draw_graph(kind, seed)
        options = {"seed": seed, "duration": 1, "steps": 1500, "always": [lambda net: net.now < 2]}
        tried = vicinal.explore(graph, greet, **options)
        assert tried == vicinal.explore(graph, greet, hold=True, stall=True, **options)
        assert tried.faults != vicinal.explore(graph, greet, hold=False, stall=False, **options).faults


def explore_briefly(**options):
    return vicinal.explore(PAIR, greet, duration=1, steps=600, always=[lambda net: net.now < 2], **options)


@pytest.mark.parametrize(
    ("options", "off"),
    [
        ({}, ()),
        ({"without": ["delay"]}, ("hold",)),
        ({"without": ["delay"], "hold": True}, ()),
        ({"without": ["pause"]}, ("stall",)),
        ({"hold": False, "stall": False}, ("hold", "stall")),
        ({"intercept": True}, ()),
        ({"intercept": True, "short_reads": False}, ("short_reads",)),
    ],
)
@pytest.mark.vicinal_unchecked  # some of these searches make fewer than ten runs
def test_holds_stalls_and_short_reads_are_on_unless_the_caller_rules_them_out(options, off):
    assert explore_briefly(**options).options_off == off


def test_the_line_of_a_failure_repeats_it_with_a_graph_of_any_name():
    names = {"G": nx.path_graph(3), "greet": greet, "all_greeted": all_greeted, "vicinal": vicinal}
    script = "vicinal.explore(G, greet, duration=1, eventually=[all_greeted], shrink=False)"
    failure = fail(exec, compile(script, __file__, "exec"), names)
    line = str(failure).partition("To reproduce: ")[2].splitlines()[0]
    assert line.startswith("vicinal.Simulation(G, greet, ")
    assert fail(eval, line, names).digest == failure.digest


def test_a_diagram_lists_the_agents_in_the_order_of_the_graph():
    with vicinal.Simulation(nx.path_graph([2, 10, 1]), greet) as sim:
        sim.advance(1)
        assert sim.diagram().splitlines()[1:4] == [f"  participant {node}" for node in (2, 10, 1)]


def test_a_failure_lists_the_waiting_agents_in_the_order_of_the_graph():
    simulation = vicinal.Simulation(nx.path_graph([2, 10, 1]), greet, eventually=[lambda net: False])
    assert "agents 2, 10 and 1 wait in greet" in str(fail(simulation.run))


@pytest.mark.parametrize("call", [vicinal.explore, vicinal.search, vicinal.Simulation])
def test_a_call_can_be_sent_to_another_process(call):
    assert pickle.loads(pickle.dumps(call)) is call


def test_a_simulation_says_how_it_has_read_a_doubtful_graph(caplog):
    text = "directed: an nx.Graph stores no directions"
    vicinal.Simulation(nx.path_graph(2), greet, directed=True, duration=1).run()
    (notice,) = (record.args[0] for record in caplog.records if text in record.getMessage())
    assert notice.startswith(text)
    assert notice.name == "interpreted-input"


def test_weights_get_no_notice_since_agents_can_read_them(caplog):
    vicinal.Simulation([(0, 1, 0.5), (1, 2, 2.0)], greet, duration=1).run()
    assert not caplog.records
