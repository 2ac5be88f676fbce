"""Test that the report of a failure shows the bug, and that its replay line runs."""

import asyncio
import enum
import re

import networkx as nx
import numpy as np
import pytest

import vicinal

PAIR = [(0, 1)]


def fail(agent, **options):
    with pytest.raises(vicinal.Failure) as caught:
        vicinal.Simulation(PAIR, agent, duration=1, **options).run()
    return caught.value


def never(net):
    return False


class Role(enum.Enum):
    LEADER = 1


async def tell_surroundings(node):
    node.broadcast(repr((node.neighbours, node.out_edges, node.rules)))
    await asyncio.sleep(1)


@pytest.mark.parametrize(
    "build_graph",
    [
        lambda: [(2, 0), (0, 1)],
        lambda: {"server": ["b", "a"]},
        lambda: nx.grid_2d_graph(2, 2),
        lambda: nx.DiGraph([(2, 0), (0, 1), (1, 2)]),
        lambda: nx.Graph([(2, 0, {"weight": 0.5}), (0, 1, {"weight": 3})]),
        lambda: np.array([[0, 2], [2, 0]]),
    ],
)
def test_a_replay_line_runs_although_no_variable_holds_the_graph(build_graph):
    rules = {"role": Role.LEADER, "text": "<Role.LEADER: 1>"}
    with pytest.raises(vicinal.Failure) as first:
        vicinal.Simulation(build_graph(), tell_surroundings, rules=rules, eventually=[never]).run()
    with pytest.raises(vicinal.Failure) as second:
        eval(re.search("To reproduce: (.*)", str(first.value))[1])
    assert second.value.digest == first.value.digest


async def wait_for_grant():
    await asyncio.Event().wait()


async def get_stuck(node):
    await asyncio.gather(wait_for_grant(), wait_for_grant(), node.receive())


STUCK = f"wait_for_grant ({__file__}, line {wait_for_grant.__code__.co_firstlineno + 1})"


def test_a_deadlock_names_the_line_of_the_stuck_tasks_once():
    assert str(fail(get_stuck, eventually=[never])).count(STUCK) == 1


@pytest.mark.processes
@pytest.mark.extended("starts processes")
def test_a_deadlock_in_processes_names_that_line_too():
    with pytest.raises(vicinal.Failure, match=re.escape(STUCK)):
        vicinal.run(PAIR, get_stuck, duration=1, eventually=[never])


@pytest.mark.parametrize(("count", "mark"), [(1, "'ack' (has overtaken 'ask')"), (2, "'ask' (overtaken)")])
def test_a_diagram_marks_messages_exactly_if_they_are_out_of_order(count, mark):
    async def agent(node):
        if node.id == 0:
            await asyncio.sleep(0.1)
            node.send(1, "ask")
            node.send(1, "ack")
        bodies = [(await node.receive()).body for _ in range(count)]
        raise ValueError(bodies[0])

    failures = [fail(agent, seed=seed) for seed in range(8)]
    swapped = [str(failure.__cause__) == "ack" for failure in failures]
    assert set(swapped) == {True, False}
    assert [mark in failure.diagram for failure in failures] == swapped
    assert [failure.diagram.count("overtaken") for failure in failures] == swapped


def test_a_bare_assert_shows_the_states_and_one_with_a_message_does_not():
    async def agent(node):
        node.state["term"] = 41 + node.id
        await asyncio.sleep(0.1)
        assert not node.rules

    def bare(net):
        leaders = len(net.states)
        assert leaders == 1

    def worded(net):
        leaders = len(net.states)
        assert leaders == 1, "two leaders"

    states = "{0: {'term': 41}, 1: {'term': 42}}"
    assert states in str(fail(agent, eventually=[bare]))
    assert states in str(fail(agent, rules={"fails": True}))
    assert states not in str(fail(agent, eventually=[worded]))


async def await_send(node):
    await node.send(1 - node.id, "hello")


async def gather_sends(node):
    await asyncio.gather(*(node.send(peer, "hello") for peer in node.neighbours))


async def send_keys(node):
    node.broadcast(node.state.keys())


@pytest.mark.parametrize(
    ("agent", "remedy"),
    [
        (await_send, "without `await`"),
        (gather_sends, "without `await`"),
        (send_keys, "convert it with list(...)"),
    ],
)
def test_a_usual_mistake_gets_its_remedy(agent, remedy):
    assert remedy in str(fail(agent, eventually=[never]))
