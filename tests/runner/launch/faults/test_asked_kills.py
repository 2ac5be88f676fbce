"""A kill that the scenario asks for is no mishap of the record."""

import asyncio

import pytest

import vicinal


async def count(node):
    while True:
        node.record(level=1.0)
        await asyncio.sleep(0.05)


@pytest.mark.processes
@pytest.mark.extended("starts processes")
@pytest.mark.parametrize("down", ["forever", 60.0])
def test_an_agent_that_is_down_at_the_end_is_listed_as_dead_without_a_notice_on_the_record(down):
    faults = {"event": [{"kind": "crash", "at": 0.3, "agents": [2], "down": down}]}
    result = vicinal.run([(0, 1), (1, 2)], count, duration=1.0, faults=faults, plot=False)
    assert list(result.died) == [2]
    assert not [notice for notice in result.notices if "record" in notice]
