"""The order of a set of tasks follows the seed, since in real asyncio it follows their addresses."""

import asyncio
import itertools
import os
import subprocess
import sys
from pathlib import Path

import pytest

from vicinal import Failure, Simulation, explore

PAIR = [(0, 1)]
ALL_ORDERS = set(itertools.permutations(range(3)))


async def wait_for_tasks(node):
    done, _ = await asyncio.wait([asyncio.create_task(asyncio.sleep(0.001, k)) for k in range(3)])
    return tuple(task.result() for task in done)


async def wait_for_futures(node):
    futures = [asyncio.get_running_loop().create_future() for _ in range(3)]
    for k, future in enumerate(futures):
        future.set_result(k)
    done, _ = await asyncio.wait(futures)
    return tuple(future.result() for future in done)


async def cancel_group(node):
    order = []

    async def wait(k):
        try:
            await asyncio.Event().wait()
        finally:
            order.append(k)

    try:
        async with asyncio.timeout(1), asyncio.TaskGroup() as group:
            for k in range(3):
                group.create_task(wait(k))
    except TimeoutError:
        return tuple(order)


async def run_ready_tasks_and_timers(node):
    order = []

    async def note(k):
        order.append(k)

    for k in range(3):
        asyncio.get_running_loop().call_at(1, order.append, 3 + k)
    await asyncio.gather(*map(note, range(3)), asyncio.sleep(2))
    return tuple(order)


def list_results(agent, seeds=40, **options):
    return [Simulation(PAIR, agent, seed=seed, **options).run().results for seed in range(seeds)]


@pytest.mark.parametrize("agent", [wait_for_tasks, wait_for_futures, cancel_group])
def test_the_seeds_give_every_order_and_two_agents_may_differ(agent):
    results = list_results(agent)
    assert {result[0] for result in results} == ALL_ORDERS
    assert any(result[0] != result[1] for result in results)


def test_ready_tasks_and_timers_for_one_time_keep_their_order():
    assert {result[0] for result in list_results(run_ready_tasks_and_timers, 10)} == {tuple(range(6))}


def test_a_search_finds_code_that_relies_on_the_order_and_the_failure_replays():
    def is_not_reversed(net):
        return net.results.get(0) != (2, 1, 0)

    with pytest.raises(Failure) as caught:
        explore(PAIR, wait_for_tasks, duration=1, always=[is_not_reversed], steps=5000)
    found = caught.value
    with pytest.raises(Failure) as replayed:
        Simulation(
            PAIR, wait_for_tasks, duration=1, always=[is_not_reversed], seed=found.seed, faults=found.faults
        ).run()
    assert replayed.value.digest == found.digest


@pytest.mark.extended("it starts a process")
def test_another_process_has_the_same_orders():
    code = f"from {__name__} import *; print(list_results(wait_for_tasks, 8))"
    printed = subprocess.check_output(
        [sys.executable, "-c", code],
        cwd=Path(__file__).parents[2],
        env=os.environ | {"PYTHONHASHSEED": "7"},
        text=True,
    )
    assert printed.strip() == str(list_results(wait_for_tasks, 8))
