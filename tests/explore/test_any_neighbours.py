"""``with_any_neighbours`` gives a test the node of ``connect(neighbours="any")``."""

import asyncio
import contextlib
import random
from statistics import fmean

import networkx as nx
import pytest

import vicinal
from tests.explore.random_faults import draw_faults
from tests.functions.node_rounds.test_run_rounds import (
    FUNCTIONS,
    call_once,
    compare_with_lockstep,
    crash,
    exact_mean,
    largest_by_survey,
    serve,
    simulate,
    wait_for_largest,
)
from vicinal.agents import KeyValue, linearizable, live_average, run_rounds, with_any_neighbours

READINGS = {"a": 18.0, "b": 21.0, "c": 27.0, "d": 30.0}
ALL = nx.complete_graph(READINGS)


def run_open(agent, graph=ALL, **options):
    return simulate(with_any_neighbours(agent), graph, **{"private": READINGS} | options)


def test_members_broadcast_send_and_call_under_ids_that_are_texts():
    async def agent(node):
        if node.id == "0":
            node.send("somebody-absent", "lost")
            node.channel("news").broadcast("hello")
            node.reply(await node.receive(), "welcome")
            return node.attributes
        greeting = await node.channel("news").receive()
        return greeting.sender, await node.call(greeting.sender, "join")

    graph = nx.complete_graph(2)
    graph.nodes[0]["colour"] = "red"
    assert run_open(agent, graph, private=None) == {0: {}, 1: ("0", "welcome")}


@pytest.mark.parametrize(
    ("use", "text"),
    [
        (lambda node: node.neighbours, "use node.broadcast"),
        (lambda node: node.neighbors, "use node.broadcast"),
        (lambda node: node.channel("x").in_neighbours, "use node.broadcast"),
        (lambda node: node.out_edges, "use node.broadcast"),
        (lambda node: node.send(2, "x"), "got the id 2"),
        (lambda node: node.send("a/b", "x"), "got the id 'a/b'"),
        (lambda node: node.send("absent", object()), "TypeError"),
        (lambda node: run_rounds(node, exact_mean, quantity="x", every=5).send(None), "expected patience="),
    ],
)
def test_what_would_fail_in_service_fails_in_a_test(use, text):
    async def agent(node):
        use(node)

    with pytest.raises(vicinal.Failure, match=text):
        run_open(agent)


@pytest.mark.parametrize(
    "graph", [nx.path_graph("abc"), nx.Graph(["ab", "cd"]), nx.DiGraph(["ab", "bc", "ca"])], ids=str
)
def test_a_graph_that_is_not_complete_is_refused_and_the_advice_works(graph):
    async def agent(node):
        return node.id

    with pytest.raises(
        vicinal.Failure, match=r"expected a complete graph, such as nx\.complete_graph\(nodes\)"
    ):
        run_open(agent, graph, private=None)
    assert run_open(agent, nx.complete_graph(graph.nodes), private=None) == {node: node for node in graph}


class Greeter:
    async def run(self, node):
        self.greetings = getattr(self, "greetings", 0) + 1
        node.send(node.id, self.greetings)
        return tuple(await node.receive())


@pytest.mark.parametrize("virtual", [True, pytest.param(False, marks=pytest.mark.processes)])
def test_an_agent_may_be_a_class(virtual):
    run = vicinal.run([(0, 1)], with_any_neighbours(Greeter), virtual=virtual)
    assert run.values == {0: ("0", 1), 1: ("1", 1)}


def test_a_history_names_the_nodes_of_the_graph():
    async def agent(node):
        with node.operation("read", "key") as operation:
            await asyncio.sleep(1)
            operation.result = None

    check = linearizable(KeyValue(initial=None))
    run = vicinal.Simulation([(0, 1)], with_any_neighbours(agent), eventually=[check]).run()
    assert {operation.agent for operation in run.history} == {0, 1}


def test_rounds_find_the_members_that_are_there():
    assert run_open(call_once(exact_mean, patience=1), faults=crash("d")) == dict.fromkeys("abc", 22)


def test_a_member_that_comes_too_late_times_out_and_the_others_go_on():
    def slow_mean(config):
        for _ in range(100):
            yield vicinal.Say()
        return (yield from exact_mean(config))

    faults = {"latency": 0.02, "event": [{"kind": "pause", "agents": ["d"], "at": 9.9, "lasts": 1.5}]}
    found = run_open(call_once(slow_mean, patience=1), faults=faults)
    assert "has begun without hearing this agent" in found.pop("d")
    assert found == dict.fromkeys("abc", 22)


def test_a_helper_takes_only_a_measured_diameter():
    assert "among unlisted members" in run_open(call_once(wait_for_largest, patience=1))["a"]
    assert run_open(call_once(largest_by_survey, patience=1))["a"] == (30.0,)


@pytest.mark.parametrize("seed", range(len(FUNCTIONS)))
@pytest.mark.extended("a seeded property")
def test_every_result_under_faults_has_the_bits_of_lockstep(seed):
    events, _ = draw_faults(random.Random(seed), ALL, 30)
    faults = {"loss": 0.3, "duplicate": 0.1, "event": events}
    function, log = FUNCTIONS[seed], []
    agent = serve(function, log, every=10, patience=1)
    run_open(agent, private=None, faults=faults, seed=seed, duration=59.9, variables={"log": "shared"})
    assert compare_with_lockstep(function, ALL, log) >= len(ALL)


def test_all_estimates_have_the_same_bits_after_two_periods():
    draw = random.Random(1)
    readings = {k: draw.uniform(0, 100) for k in range(9)}
    agent = with_any_neighbours(live_average)
    run = vicinal.Simulation(nx.complete_graph(9), agent, private=readings, duration=2.5).run()
    (estimate,) = {state["estimate"] for state in run.states.values()}
    assert estimate == pytest.approx(fmean(readings.values()), rel=1e-12)


@pytest.mark.extended("a search")
def test_explore_finds_that_a_mean_and_rounds_count_those_who_are_left():
    async def sensor(node):
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(live_average(node.channel("mean")))
            while True:
                with contextlib.suppress(TimeoutError):
                    node.state["exact"] = await run_rounds(
                        node, exact_mean, quantity="x", every=5, patience=1
                    )

    def all_count_those_who_are_left(net):
        mean = pytest.approx(fmean(READINGS[name] for name in net.states), rel=1e-12)
        return all(state["exact"] == mean == state["mean"]["estimate"] for state in net.states.values())

    def somebody_is_gone_at_the_end(net):
        return net.now > 35 and len(net.states) < len(READINGS)

    vicinal.explore(
        ALL,
        with_any_neighbours(sensor),
        private=READINGS,
        minority=list(READINGS),
        duration=40,
        quiet=16,
        eventually=[all_count_those_who_are_left],
        sometimes=[somebody_is_gone_at_the_end],
        steps=30_000,
        progress=False,
    )
