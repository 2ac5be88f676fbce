"""Test that the audit and the spot checks see every call of an agent, and leave no monitoring behind."""

import asyncio
import concurrent.futures
import sys
import time

import pydantic
import pytest

from vicinal import Simulation, search
from vicinal.agents import Nondeterministic

PAIR = [(0, 1)]


def list_monitoring_tools():
    return [sys.monitoring.get_tool(tool) for tool in range(6)]


async def call_harmless_functions_and_then_a_clock(node):
    for function in (sys.getrecursionlimit, node.time, dict, time.process_time):
        function()
        await asyncio.sleep(0.1)


def test_the_audit_sees_a_clock_on_a_line_that_has_called_other_functions_before():
    tools = list_monitoring_tools()
    with pytest.raises(Nondeterministic, match=r"uses time\.process_time"):
        Simulation(PAIR, call_harmless_functions_and_then_a_clock, audit=True).run()
    assert list_monitoring_tools() == tools


class Stamped(pydantic.BaseModel):
    _made: float = pydantic.PrivateAttr(default_factory=time.process_time)


def test_the_audit_sees_a_clock_that_makes_the_default_of_an_arriving_instance():
    async def exchange(node):
        stamped = object.__new__(Stamped)
        stamped.__setstate__({"__dict__": {}, "__pydantic_fields_set__": set()})
        node.broadcast(stamped)
        await node.receive()

    with pytest.raises(Nondeterministic, match=r"uses time\.process_time"):
        Simulation(PAIR, exchange, audit=True).run()


@pytest.mark.parametrize("step", range(30, 33))
def test_a_spot_check_sees_a_file_that_is_written_in_any_one_step_of_a_later_run(step, tmp_path, caplog):
    def draw(node):
        return node.random.random()

    async def return_draw(node):
        return draw(node)

    first_draw = Simulation(PAIR, return_draw, seed=0).run().results[0]

    async def write_late(node):
        for _ in range(step):
            await asyncio.sleep(0.01)
        if node.id == 0 and draw(node) != first_draw:
            (tmp_path / "disk").write_text("late")

    search(PAIR, write_late, seeds=range(2), always=[lambda net: True])
    assert "an agent writes a file" in caplog.text


def test_an_audit_outlasts_one_that_ends_in_another_thread():
    async def wait(node):
        await asyncio.sleep(0.1)
        return node.id

    def simulate():
        time.process_time()  # this thread is not the agent's
        return Simulation(PAIR, wait, audit=True).run().results

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        pool.submit(int).result()  # an audited agent must not start the thread

        async def read_clock_afterwards(node):
            assert pool.submit(simulate).result() == {0: 0, 1: 1}
            time.thread_time()

        with pytest.raises(Nondeterministic, match=r"uses time\.thread_time"):
            Simulation(PAIR, read_clock_afterwards, audit=True, variables={"pool": "shared"}).run()


def test_an_audit_in_another_thread_works_while_a_spot_check_ignores_a_condition():
    async def read_clock(node):
        time.process_time()

    async def return_at_once(node):
        return node.id

    def simulate():
        Simulation(PAIR, read_clock, audit=True).run()

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        pool.submit(int).result()  # an audited condition must not start the thread

        def other_audit_objects(net):
            return isinstance(pool.submit(simulate).exception(), Nondeterministic)

        assert search(PAIR, return_at_once, seeds=2, always=[other_audit_objects]) == 2
