"""A run without `duration` ends when nothing is left to happen, and is never cut short in silence."""

import asyncio
import math

import networkx as nx
import pytest

import vicinal
from tests.runner.user_module import user_module as user_module
from vicinal import Failure, Simulation
from vicinal._cli import entry_point

PATH = nx.path_graph(6)
AGENTS = """
import asyncio, math, time

async def waits(node):
    node.broadcast(1)
    await asyncio.wait_for(node.receive(), 100)
    await asyncio.gather(node.receive(), asyncio.sleep(math.inf))

async def sleeps(node):
    await asyncio.sleep(100)

async def waits_with_timeout(node):
    async with asyncio.timeout(100):
        await node.receive()

async def echoes(node):
    node.broadcast(1)
    async for sender, body in node:
        node.send(sender, body)
"""


async def flood(node):
    node.state["best"] = node.id
    node.broadcast(node.id)
    async for _, number in node:
        if number > node.state["best"]:
            await asyncio.sleep(node.rules["delay"])
            node.state["best"] = number
            node.broadcast(number)


def all_know(net):
    return all(state["best"] == 5 for state in net.states.values())


def run(delay, **options):
    return vicinal.run(PATH, flood, rules={"delay": delay}, virtual=True, **{"out": False, **options})


def test_a_virtual_run_ends_when_nothing_is_left_to_happen():
    result = run(2, eventually=[all_know])
    assert result.passed
    assert 10 < result.seconds < 11
    assert 10 < Simulation(PATH, flood, rules={"delay": 2}, eventually=[all_know]).run().now < 11


def test_a_run_that_is_cut_short_fails_until_it_has_a_duration():
    result = run(20)
    assert not result.passed
    assert "set `duration`" in result.verdict
    with pytest.raises(Failure, match="set `duration`"):
        run(20, eventually=[all_know])
    with pytest.raises(Failure, match=r"(?s)^duration at 60.000 s.*wait in flood"):
        Simulation(PATH, flood, rules={"delay": 20}).run()
    assert run(20, duration=60).passed
    assert run(20, duration=200, eventually=[all_know]).passed


def test_a_stored_run_ends_at_the_same_time_in_its_replay(tmp_path):
    for delay, code in ((2, 0), (20, 1)):
        result = run(delay, out=tmp_path / str(delay))
        assert vicinal.open_run(result.run_dir).passed == (code == 0)
        assert entry_point.main(["check", str(result.run_dir)]) == code


def test_waiting_for_ever_is_no_work():
    async def agent(node):
        await asyncio.sleep(math.inf)

    assert Simulation(PATH, agent).run().results == {}


def test_a_search_and_an_advanced_simulation_keep_their_default():
    assert vicinal.search(PATH, flood, seeds=1, rules={"delay": 20}, eventually=[lambda net: net.now == 60])
    simulation = Simulation(PATH, flood, rules={"delay": 20})
    simulation.advance(1)
    assert simulation.run().now == 60


@pytest.mark.processes
@pytest.mark.extended("starts processes")
@pytest.mark.parametrize("name", ["waits", "sleeps", "waits_with_timeout", "echoes"])
def test_in_processes_only_an_agent_that_waits_for_a_message_passes(name, user_module, monkeypatch):
    monkeypatch.setattr("vicinal._functions.async_agents.DEFAULT_DURATION", 2.5)
    result = vicinal.run([(0, 1)], getattr(user_module(AGENTS), name), hosts=1, out=False)
    assert result.passed == (name == "waits")
    assert result.passed or "set `duration`" in result.verdict


def test_an_early_end_hides_no_exception_in_a_stuck_task_group():
    async def linger(node):
        try:
            await node.receive()
        finally:
            await node.receive()

    async def fail():
        raise KeyError

    async def agent(node):
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(linger(node))
            tasks.create_task(fail())

    with pytest.raises(Failure, match="TaskGroup"):
        Simulation(PATH, agent).run()
