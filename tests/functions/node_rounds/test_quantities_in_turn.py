"""Calls of ``run_rounds`` for different quantities never meet, and are in step again after a restart."""

import asyncio
import contextlib

import networkx as nx
import pytest

import vicinal
from tests.deploy.connect.plant import Plant, until
from tests.functions.node_rounds.test_run_rounds import RING, crash, exact_mean, smallest
from vicinal.agents import run_rounds

READINGS = {"temperature": 20.0, "load": 900.0, "voltage": 230.0}
TURNS = list(READINGS)


async def find_mean(node, quantity, **options):
    node.private = READINGS[quantity]
    options = {"every": 1, "patience": node.rules.get("patience"), "turns": TURNS} | options
    mean = await run_rounds(node, count_readings, quantity=quantity, **options)
    node.state[quantity] = (node.time(), *mean)


def count_readings(config):
    heard = yield vicinal.Say(config.private)
    readings = [config.private, *heard.broadcasts.values()]
    return len(readings), sum(readings) / len(readings)


async def in_a_loop(node):
    while True:
        for quantity in TURNS:
            with contextlib.suppress(TimeoutError):
                await find_mean(node, quantity)


async def from_the_top_after_a_timeout(node):
    while True:
        with contextlib.suppress(TimeoutError):
            await find_mean(node, "temperature")
            await find_mean(node, "load")
            await find_mean(node, "voltage")


async def in_two_versions(node):
    await (in_a_loop if node.id % 2 else from_the_top_after_a_timeout)(node)


def nothing_is_mixed(net):
    return all(state[x][2] == READINGS[x] for state in net.states.values() for x in state)


def all_have_just_taken_part(net):
    found = [state.get(quantity) for state in net.states.values() for quantity in TURNS]
    return all(x and x[0] > net.now - len(TURNS) - 1 and x[1] == 3 for x in found)


@pytest.mark.parametrize("patience", [None, 0.3])
@pytest.mark.parametrize("agent", [in_a_loop, from_the_top_after_a_timeout])
@pytest.mark.parametrize("at", [3.5, 4.001, 4.5])
def test_two_neighbours_that_restart_are_in_step_from_the_next_turn_on(agent, patience, at, caplog):
    run = vicinal.Simulation(
        RING,
        agent,
        rules={"patience": patience},
        faults=crash(2, 3, at=at, down=0.001),
        duration=8.9,
        always=[nothing_is_mixed],
    ).run()
    for state in run.states.values():
        assert [(int(state[x][0]), state[x][1]) for x in TURNS] == [(6, 3), (7, 3), (8, 3)]
    assert not caplog.messages


@pytest.mark.parametrize("patience", [None, 0.3])
@pytest.mark.extended("a search")
def test_explore_finds_no_mixture_and_no_lasting_timeouts(patience):
    vicinal.explore(
        RING,
        in_two_versions,
        rules={"patience": patience},
        duration=17.9,
        quiet=8,
        always=[nothing_is_mixed],
        eventually=[all_have_just_taken_part],
        steps=40_000,
        progress=False,
    )


def test_an_agent_may_take_part_in_only_some_turns(caplog):
    async def agent(node):
        while node.id == 2:
            with contextlib.suppress(TimeoutError):
                await find_mean(node, "load")
        await in_a_loop(node)

    run = vicinal.Simulation(nx.path_graph(3), agent, rules={"patience": 0.3}, duration=5.9).run()
    assert [run.states[1][x][1:] for x in TURNS] == [(2, 20), (3, 900), (2, 230)]
    assert not caplog.messages


def test_agents_whose_turns_differ_say_so_and_mix_nothing():
    async def agent(node):
        turns = ["load", "voltage"] if node.id else ["voltage", "load"]
        with pytest.raises(TimeoutError, match=f"computes '{turns[0]}', and not '{turns[1]}'") as caught:
            await find_mean(node, turns[1], turns=turns, patience=0.3)
        return str(caught.value)

    assert len(vicinal.Simulation([(0, 1)], agent, duration=3).run().results) == 2


def call_twice(first, second, **options):
    async def agent(node):
        calls = [
            {"function": exact_mean, "quantity": "load", "every": 1} | options | x for x in (first, second)
        ]
        return [await run_rounds(node, **call) for call in calls]

    return vicinal.Simulation([(0, 1)], agent, private={0: 1, 1: 3}, duration=9).run().results[0]


def test_a_second_quantity_is_asked_for_its_turns():
    with pytest.raises(vicinal.Failure, match=r"expected turns=\['load', 'voltage'\]"):
        call_twice({}, {"quantity": "voltage"})
    assert call_twice({}, {"quantity": "voltage"}, turns=["load", "voltage"]) == [2, 2]


def test_turns_must_be_in_the_order_of_the_calls_but_may_begin_anywhere():
    async def agent(node):
        for quantity in TURNS:
            await find_mean(node, quantity, turns=node.rules["turns"])

    def simulate(turns):
        return vicinal.Simulation([(0, 1)], agent, rules={"turns": turns}, duration=9).run()

    with pytest.raises(vicinal.Failure, match=r"'voltage' after 'load', .* in the order of its calls"):
        simulate(["temperature", "voltage", "load"])
    assert list(simulate(["voltage", "temperature", "load"]).states[0]) == TURNS


def test_only_a_single_quantity_may_change_its_interval():
    with pytest.raises(vicinal.Failure, match="the same every="):
        call_twice({}, {"quantity": "voltage", "every": 2}, turns=["load", "voltage"])
    assert call_twice({}, {"every": 2}) == [2, 2]


def test_a_second_function_is_asked_for_its_own_quantity():
    with pytest.raises(vicinal.Failure, match="for both exact_mean and smallest; expected another quantity"):
        call_twice({}, {"function": smallest})
    least = {"function": smallest, "quantity": "least"}
    assert call_twice({}, least, turns=["load", "least"]) == [2, [1, 0]]


@pytest.mark.broker
@pytest.mark.extended("each start of a node waits for objections")
async def test_a_connected_node_that_restarts_in_mid_turn_gets_every_quantity():
    async def compute(plant, name, is_done):
        async with plant.join(name) as node:
            computing = asyncio.create_task(in_a_loop(node))
            await until(lambda: is_done(node.state))
            computing.cancel()
            return {quantity: found[1:] for quantity, found in node.state.items()}

    async with Plant("nats") as plant, asyncio.TaskGroup() as tasks:
        staying = tasks.create_task(compute(plant, "a", lambda _: False))
        await compute(plant, "b", lambda state: "temperature" in state)
        found = await compute(plant, "b", lambda state: len(state) == len(TURNS))
        staying.cancel()
    assert found == {quantity: (2, reading) for quantity, reading in READINGS.items()}
