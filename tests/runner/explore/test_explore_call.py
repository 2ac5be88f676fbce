"""Hold vicinal.explore, search and Simulation against the released calls that they stand for."""

import asyncio
import inspect
import pickle
import pydoc
import random

import networkx as nx
import pytest

import vicinal
from vicinal import agents
from vicinal.runner._explore.search_defaults import OPTIONS_LEFT_OFF, SEARCH_DEFAULTS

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
class TestEachCallEqualsAReleasedOne:
    def test_simulation(self, seed, kind):
        graph = draw_graph(kind, seed)
        options = {"seed": seed, "duration": 1, "faults": {"duplicate": 0.3}}
        net = vicinal.Simulation(graph, greet, **options).run()
        assert net == agents.Simulation(graph, greet, **options).run()
        senders = graph.pred if graph.is_directed() else graph.adj
        heard = [(node, set(state["heard"])) for node, state in net.states.items()]
        assert heard == [(node, set(senders[node])) for node in graph]

    def test_search(self, seed, kind):
        graph = draw_graph(kind, seed)
        options = {"duration": 1, "faults": {"loss": 0.6}, "eventually": [all_greeted], "shrink": False}
        released = fail(agents.search, graph, greet, native=True, **options)
        assert describe(fail(vicinal.search, graph, greet, **options)) == describe(released)

    def test_explore(self, seed, kind):
        graph = draw_graph(kind, seed)
        options = {"seed": seed, "duration": 1, "steps": 1500, "always": [lambda net: net.now < 2]}
        released = agents.explore(graph, greet, hold=True, stall=True, **options)
        assert vicinal.explore(graph, greet, **options) == released
        assert released != agents.explore(graph, greet, **options)

    def test_the_failure_of_explore(self, seed, kind):
        graph = draw_graph(kind, seed)
        options = {"seed": seed, "duration": 1, "eventually": [all_greeted], "shrink": False}
        released = fail(agents.explore, graph, greet, native=True, hold=True, stall=True, **options)
        assert describe(fail(vicinal.explore, graph, greet, **options)) == describe(released)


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


@pytest.mark.vicinal_unchecked
def test_the_option_thorough_changes_nothing(monkeypatch):
    OPTIONS_LEFT_OFF.clear()
    plain = explore_briefly(without=["delay"])
    assert not OPTIONS_LEFT_OFF
    monkeypatch.setattr(SEARCH_DEFAULTS, "is_thorough", True)
    thorough = explore_briefly(without=["delay"])
    assert (thorough, thorough.options_off) == (plain, ("hold",))


def test_the_line_of_a_failure_repeats_it_with_a_graph_of_any_name():
    names = {"G": nx.path_graph(3), "greet": greet, "all_greeted": all_greeted, "vicinal": vicinal}
    script = "vicinal.explore(G, greet, duration=1, eventually=[all_greeted], shrink=False)"
    failure = fail(exec, compile(script, __file__, "exec"), names)
    line = str(failure).partition("To reproduce: ")[2].splitlines()[0]
    assert line.startswith("vicinal.Simulation(G, greet, ")
    assert "native" not in line
    assert fail(eval, line, names).digest == failure.digest


def test_a_diagram_lists_the_agents_in_the_order_of_the_graph():
    with vicinal.Simulation(nx.path_graph([2, 10, 1]), greet) as sim:
        sim.advance(1)
        assert sim.diagram().splitlines()[1:4] == [f"  participant {node}" for node in (2, 10, 1)]


def test_a_failure_lists_the_waiting_agents_in_the_order_of_the_graph():
    simulation = vicinal.Simulation(nx.path_graph([2, 10, 1]), greet, eventually=[lambda net: False])
    assert "agents 2, 10 and 1 wait in greet" in str(fail(simulation.run))


@pytest.mark.extended("renders the help of every class")
@pytest.mark.parametrize("name", ["explore", "search", "Simulation", "Failure", "agents"])
def test_help_shows_no_former_spelling(name):
    text = pydoc.plain(pydoc.render_doc(getattr(vicinal, name)))
    assert [word for word in ("native", "launch", "thorough", "_arrays") if word in text] == []


def test_the_former_class_keeps_its_string_ids_and_its_subclasses():
    class Slow(agents.Simulation):
        def __init__(self, agent):
            super().__init__(PAIR, agent, duration=5, native=False)

    async def name(node):
        await asyncio.sleep(4)
        return node.id

    simulation = Slow(name)
    assert isinstance(simulation, vicinal.Simulation)
    assert simulation.run().results == {"0": "0", "1": "1"}
    former, current = (inspect.signature(x).parameters for x in (agents.Simulation, vicinal.Simulation))
    assert [former[name] for name in current] == list(current.values())


@pytest.mark.parametrize(
    ("module", "name"), [("exploration", "explore"), ("simulation", "search"), ("simulation", "Simulation")]
)
def test_a_pickled_reference_keeps_its_meaning(module, name):
    assert pickle.loads(f"cvicinal.runner._explore.{module}\n{name}\n.".encode()) is getattr(agents, name)
    for function in (getattr(agents, name), getattr(vicinal, name)):
        assert pickle.loads(pickle.dumps(function)) is function
