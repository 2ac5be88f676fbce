"""Test the limit on the CPU time of a step, for which several steps share one setting of the timer."""

import asyncio
import signal
import time

import pytest

from vicinal.node._process.async_agents.steps import AgentTasks, Spinning

pytestmark = [
    pytest.mark.extended("computes for over a quarter of a second"),
    pytest.mark.skipif(not hasattr(signal, "SIGVTALRM"), reason="the limit needs a timer signal"),
]
LIMIT = 0.1


@pytest.fixture(autouse=True)
def restore_signal_handler():
    before = signal.getsignal(signal.SIGVTALRM)
    yield
    signal.signal(signal.SIGVTALRM, before)


def compute(seconds):
    until = time.process_time() + seconds
    while time.process_time() < until:
        sum(range(10_000))


async def test_only_a_long_step_is_interrupted_and_the_timer_ends_with_the_last_task():
    passed = []

    async def agent():
        for _ in range(4):
            compute(LIMIT / 2)
            await asyncio.sleep(0)
        passed.append("short steps")
        asyncio.get_running_loop().call_soon(compute, 1.5 * LIMIT)
        await asyncio.sleep(0)
        passed.append("a callback between two steps")
        compute(50 * LIMIT)

    with pytest.raises(Spinning, match=r"computed for 0\.1 CPU seconds"):
        await AgentTasks(lambda error, where: None, LIMIT).start(agent())
    assert passed == ["short steps", "a callback between two steps"]
    assert signal.getitimer(signal.ITIMER_VIRTUAL) == (0, 0)
