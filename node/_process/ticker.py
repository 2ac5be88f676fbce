"""A single asyncio task that drives the ticks of all asynchronous agents in a process."""

import asyncio
from collections.abc import Callable, Sequence
from heapq import heapify, heapreplace
from typing import TYPE_CHECKING

from vicinal.node._driver.failure_detector import SILENCE_CHECK_INTERVAL
from vicinal.node._driver.states import GONE

if TYPE_CHECKING:
    from vicinal.node._process.driver_interface import Driver

# Asynchronous agents are stepped for at most this many seconds at a time. The event loop then gets a turn to
# read messages.
TIME_SLICE_SECONDS = 0.005


async def tick_agents_forever(agents: Sequence[Driver], clock: Callable[[], float]) -> None:
    """Tick each agent at its deadline, forever, and sleep in between.

    A deadline can move earlier when an agent joins or restarts. That one tick is then up to
    ``SILENCE_CHECK_INTERVAL`` seconds late.

    Args:
        agents: the drivers to tick.
        clock: the drivers' monotonic clock, in seconds.
    """
    due = [(clock(), k) for k in range(len(agents))]
    heapify(due)
    began = clock()
    while due:
        (at, k), now = due[0], clock()
        if at > now:
            await asyncio.sleep(at - now)
            began = clock()
            continue
        agent = agents[k]
        if now >= agent.deadline:
            agent.tick(now)
        # Keep polling finished agents, since they run again if the computation restarts.
        heapreplace(
            due, (now + SILENCE_CHECK_INTERVAL if agent.state is GONE else max(agent.deadline, now), k)
        )
        if now - began > TIME_SLICE_SECONDS:
            await asyncio.sleep(0.0)
            began = clock()
