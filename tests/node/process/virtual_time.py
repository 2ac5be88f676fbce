"""Run code that sleeps and reads clocks without any real waiting."""

import asyncio
import functools
import selectors
from types import SimpleNamespace

import pytest

from vicinal.node._process import connection, host, timer_loop
from vicinal.node._process.async_agents import clock, greeting, hosted_agent, sampler, start_wave

START = 100.0  # of the monotonic clock; not 0, so that times are no durations
UNIX_START = 5000.0


class VirtualTime(asyncio.SelectorEventLoop):
    """An event loop whose clock jumps to the next timer whenever all tasks are asleep.

    Each iteration also takes ``lag`` seconds.
    """

    def __init__(self, now=0.0, lag=0.0):
        super().__init__(Jumping(self))
        self.now = now
        self.lag = lag

    def time(self):
        return self.now


class Jumping(selectors.DefaultSelector):
    def __init__(self, loop):
        super().__init__()
        self.loop = loop

    def select(self, timeout=None):
        found = super().select(0.0)
        if not found:
            assert timeout is not None, "all tasks wait for ever"
            self.loop.now += timeout + self.loop.lag
        return found


def elapsed():
    """Return the virtual seconds since the test began, to the millisecond."""
    return round(asyncio.get_running_loop().time() - START, 3)


def in_virtual_time(test):
    """Run an async test, and the clocks of a host process, in virtual time."""

    @functools.wraps(test)
    def run(**arguments):
        loop = VirtualTime(START, lag=1e-7)
        errors = []
        loop.set_exception_handler(lambda loop, context: errors.append(context))
        time = SimpleNamespace(monotonic=loop.time, time=lambda: UNIX_START + loop.now - START)
        time.time_ns = lambda: int(time.time() * 1e9)
        with pytest.MonkeyPatch.context() as patch, asyncio.Runner(loop_factory=lambda: loop) as runner:
            for module in (clock, connection, greeting, host, hosted_agent, sampler, start_wave, timer_loop):
                patch.setattr(module, "time", time)
            runner.run(test(**arguments))
        assert not errors

    return run
