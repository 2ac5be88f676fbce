"""Test that the exception of a background task is reported exactly if its agent does not handle it."""

import asyncio
import contextlib

import pytest

from vicinal import Failure, Simulation
from vicinal._explore.scheduling import loop

ALONE = {"a": []}


async def fail(error=KeyError, after=0):
    await asyncio.sleep(after)
    raise error


@pytest.mark.parametrize("start", [asyncio.create_task, asyncio.gather])
def test_one_forgotten_exception_is_found_among_many_that_are_handled(start, monkeypatch):
    monkeypatch.setattr(loop, "_MIN_FAILED_TASKS_TO_PRUNE", 1)

    async def agent(node):
        node.state["started"] = bool(start(fail(IndexError)))
        for _ in range(10):
            with contextlib.suppress(KeyError):
                await start(fail())

    with pytest.raises(Failure, match=r"^IndexError"):
        Simulation(ALONE, agent).run()


@pytest.mark.parametrize(("cleaning_up", "fails"), [(1, False), (99, True)])
def test_an_exception_in_a_task_group_fails_only_if_the_group_is_stuck(cleaning_up, fails):
    async def linger():
        try:
            await asyncio.sleep(9)
        except asyncio.CancelledError:
            await asyncio.sleep(cleaning_up)

    async def agent(node):
        with contextlib.suppress(ExceptionGroup):
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(linger())
                tasks.create_task(fail())

    with pytest.raises(Failure, match="TaskGroup") if fails else contextlib.nullcontext():
        Simulation(ALONE, agent, duration=60).run()


@pytest.mark.parametrize("always", [[], [lambda net: net.now < 4]])
def test_a_failure_names_the_exception_and_its_diagram_ends_there(always):
    async def agent(node):
        node.state["started"] = bool(asyncio.create_task(fail(after=2.5)))
        for second in range(6):
            node.broadcast(second)
            await asyncio.sleep(1)

    with pytest.raises(Failure, match="raised KeyError") as caught:
        Simulation([("a", "b")], agent, always=always).run()
    before, _, after = caught.value.diagram.partition(
        "\n  Note over b: 2.501 failure in a background task: KeyError"
    )
    assert before.endswith(" 2")
    assert "later events, until" in after
    assert ("Note over b: 4.001 failure" in after) == bool(always)


@pytest.mark.parametrize("always", [[], [lambda net: net.now < 1]])
def test_the_exception_inside_the_task_group_of_a_background_task_is_named(always):
    async def serve():
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(fail())

    async def agent(node):
        node.state["started"] = bool(asyncio.create_task(serve()))
        await asyncio.sleep(2)

    with pytest.raises(Failure, match="raised KeyError") as caught:
        Simulation(ALONE, agent, always=always).run()
    assert "failure in a background task: KeyError" in caught.value.diagram
    assert "ExceptionGroup" not in str(caught.value)
