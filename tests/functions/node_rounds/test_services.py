"""Services that run rounds heal while members are added, clocks are corrected and the broker is killed."""

import asyncio
import contextlib
import time
from unittest import mock

import pytest

import vicinal
from tests.deploy.connect.conftest import nats as nats
from tests.deploy.connect.conftest import programs as programs
from tests.deploy.connect.plant import until
from vicinal.agents import run_rounds

pytestmark = [pytest.mark.broker, pytest.mark.extended("intervals of real time")]

METER = """
import asyncio, sys, vicinal
from vicinal.agents import run_rounds

def census(config):
    known = {config.agent}
    for _ in range(3):
        known = known.union(*(yield vicinal.Say(known)).broadcasts.values())
    return "".join(sorted(known))

async def main(url, name, members):
    async with vicinal.connect(url, network="plant", id=name, neighbours=list(members)) as node:
        while True:
            try:
                print("result", await run_rounds(node, census, quantity="all", every=1, patience=0.3))
            except TimeoutError as error:
                print(error)

asyncio.run(main(*sys.argv[1:]))
"""


@pytest.mark.processes
async def test_three_services_keep_their_results_while_a_fourth_is_added(nats, programs):
    def start(name, members):
        return programs.python("-c", METER, nats.url(name), name, members)

    def await_result(members):
        return asyncio.gather(*(meters[name].expect(f"result {members}$", is_new=True) for name in members))

    meters = {name: await start(name, "abc") for name in "abc"}
    await await_result("abc")
    meters["d"] = await start("d", "abcd")
    await meters["d"].expect("as if it did not list this agent")
    await await_result("abc")
    for name in "abc":
        await meters[name].kill()
        meters[name] = await start(name, "abcd")
        if name == "b":
            await nats.kill_broker()
            await nats.broker.restart()
        await await_result("abcd")


def add_up(config):
    heard = yield vicinal.Say(config.private)
    return config.private + sum(heard.broadcasts.values())


async def test_a_node_takes_part_once_the_clock_of_its_system_is_corrected(nats):
    async def measure(node):
        while True:
            with contextlib.suppress(TimeoutError):
                node.state["sum"] = await run_rounds(node, add_up, quantity="load", every=0.5)

    async with contextlib.AsyncExitStack() as stack:
        a = await stack.enter_async_context(nats.join("a", private=1))
        with mock.patch("time.time", lambda true=time.time: true() - 130):
            b = await stack.enter_async_context(nats.join("b", private=2))
        async with asyncio.TaskGroup() as tasks:
            meters = [tasks.create_task(measure(node)) for node in (a, b)]
            await until(lambda: a.state == b.state == {"sum": 3})
            for meter in meters:
                meter.cancel()
        assert a.time() - b.time() == pytest.approx(130, abs=5)
