"""Test that many agents in one process each take their periodic step (tick) on time, without blocking the
event loop.

The tests use virtual time, so their counts do not depend on the machine's load.
"""

import asyncio
import contextlib
import random

import pytest

from tests.node.process.virtual_time import VirtualTime
from vicinal.node._driver.failure_detector import SILENCE_CHECK_INTERVAL
from vicinal.node._driver.states import GONE, PLAYING
from vicinal.node._process.ticker import TIME_SLICE_SECONDS, tick_agents_forever


@pytest.fixture
def loop():
    with contextlib.closing(VirtualTime()) as made:
        yield made


class Ticker:
    """A fake agent that only has a periodic deadline and records how late each of its ticks runs."""

    def __init__(self, period, loop, cost=0.0, seed=0):
        self.state, self.period, self.loop, self.cost = PLAYING, period, loop, cost
        self.due = self.first = loop.time() + random.Random(seed).uniform(0.0, period)
        self.late, self.asked = [], 0

    @property
    def deadline(self):
        self.asked += 1
        return self.due

    def tick(self, now):
        self.late.append(now - self.due)
        self.loop.now += self.cost
        self.due = now + self.period


async def tick_for(agents, seconds):
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await tick_agents_forever(agents, agents[0].loop.time)


def test_thousand_agents_tick_at_their_own_periods_cheaply(loop):
    agents = [Ticker(0.2 + 0.001 * (k % 100), loop, seed=k) for k in range(1000)]
    loop.run_until_complete(tick_for(agents, 1.5))
    for agent in agents:
        assert len(agent.late) == 1 + int((1.5 - agent.first) / agent.period)
        assert 0.0 <= min(agent.late) <= max(agent.late) < 1e-6
        # The scheduler must not poll. It reads an agent's deadline only twice per tick and twice at the
        # start.
        assert agent.asked == 2 * (1 + len(agent.late))


def test_expensive_ticks_do_not_block_reading(loop):
    agents = [Ticker(0.01, loop, cost=0.001, seed=k) for k in range(100)]
    gaps = []

    async def read():
        while True:
            before = loop.time()
            await asyncio.sleep(0)
            gaps.append(loop.time() - before)
            loop.now += 1e-5  # advance the virtual clock, because this reader task also takes time

    async def both():
        reading = asyncio.create_task(read())
        await tick_for(agents, 0.5)
        reading.cancel()
        await asyncio.wait({reading})

    loop.run_until_complete(both())
    # The agents' periodic steps must not starve other tasks. They may hold the event loop for SLICE seconds,
    # plus at most two more steps of 1 ms each.
    assert max(gaps) < TIME_SLICE_SECONDS + 2.5 * 0.001
    assert sum(gap > TIME_SLICE_SECONDS for gap in gaps) > 0.5 / TIME_SLICE_SECONDS / 2
    assert max(len(agent.late) for agent in agents) - min(len(agent.late) for agent in agents) <= 2


def test_agent_stops_ticking_when_it_leaves_and_resumes_in_a_new_epoch(loop):
    agent = Ticker(0.01, loop)
    agent.state, agent.due = GONE, 1e9

    def back():
        agent.state, agent.due = PLAYING, loop.time()

    loop.call_later(0.1, back)
    loop.run_until_complete(tick_for([agent], 0.3 + SILENCE_CHECK_INTERVAL))
    assert len(agent.late) == 30
    assert agent.late[0] == pytest.approx(SILENCE_CHECK_INTERVAL - 0.1)


def test_exception_in_a_tick_ends_the_task(loop):
    class Broken(Ticker):
        def tick(self, now):
            raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        loop.run_until_complete(tick_for([Broken(0.01, loop)], 5.0))
