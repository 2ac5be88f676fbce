"""Signals, clocks, greenlets and a sleeping event loop behave as in a process."""

import asyncio
import os
import signal
import subprocess
import sys
import threading
import time

import greenlet
import pytest

from tests.explore.programs.running import call, fail, write

posix = pytest.mark.skipif(os.name != "posix", reason="needs signals or clock_gettime")

KILLS_ITSELF = """
import asyncio, os, signal, sys, threading, time

async def wait_in_a_loop():
    stopped = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopped.set)
    kill(signal.SIGTERM)
    await stopped.wait()

def kill(number):
    threading.Timer(0.1, os.kill, [os.getpid(), number]).start()

def exit_twice(number, frame):
    signal.signal(number, signal.SIG_DFL)
    signal.raise_signal(number)

try:
    {}
except KeyboardInterrupt:
    sys.exit(9)
"""
# what the main thread does -> the exit status, as a shell reports it
ENDINGS = {
    "kill(signal.SIGTERM); time.sleep(5)": 143,
    "kill(signal.SIGINT); time.sleep(5)": 9,
    "signal.signal(15, lambda *_: sys.exit(4)); kill(15); threading.Event().wait(5)": 4,
    "signal.signal(15, lambda *_: sys.exit(4)); os.kill(os.getpid(), 15); sys.exit(1)": 4,
    "signal.signal(15, exit_twice); kill(15); time.sleep(5)": 143,
    "signal.signal(15, lambda *_: None); kill(15); signal.pause()": 0,
    "signal.signal(15, signal.SIG_IGN); kill(15)": 0,
    "asyncio.run(wait_in_a_loop())": 0,
}


@posix
@pytest.mark.parametrize(("line", "status"), ENDINGS.items())
def test_a_signal_to_itself_ends_a_program(line, status):
    failure = fail(write("app.py", KILLS_ITSELF.format(line)))
    assert (failure.check, failure.__cause__.code, failure.time < 1) == ("SystemExit", status, True)


@posix
@pytest.mark.processes
@pytest.mark.extended("confirms the expected values of the test above")
@pytest.mark.parametrize(("line", "status"), ENDINGS.items())
def test_a_real_process_ends_alike(line, status):
    allow_ctrl_c = "import signal; signal.signal(signal.SIGINT, signal.default_int_handler)"
    code = subprocess.run(
        [sys.executable, "-c", allow_ctrl_c + KILLS_ITSELF.format(line)], check=False
    ).returncode
    assert (128 - code if code < 0 else code) == status


def test_an_interrupt_from_the_program_does_not_end_the_search():
    assert fail(lambda: signal.raise_signal(signal.SIGINT)).__cause__.code == 130


def test_only_the_main_thread_sets_a_signal_handler():
    async def main():
        with pytest.raises(ValueError, match="only works in main thread"):
            await asyncio.to_thread(signal.signal, signal.SIGTERM, print)
        return signal.signal(signal.SIGTERM, print)

    assert call(lambda: asyncio.run(main())) == signal.SIG_DFL


def test_a_program_reads_its_own_signal_handler():
    def main():
        before = signal.getsignal(signal.SIGTERM)
        signal.signal(signal.SIGTERM, print)
        return before, signal.getsignal(signal.SIGTERM)

    assert call(main) == (signal.SIG_DFL, print)


def test_a_task_may_restore_a_signal_handler_when_it_is_unwound():
    restored = []

    async def serve():
        previous = signal.signal(signal.SIGTERM, print)
        try:
            await asyncio.sleep(100)
        finally:
            restored.append(signal.signal(signal.SIGTERM, previous))

    fail(lambda: asyncio.new_event_loop().run_until_complete(serve()), eventually=[lambda net: False])
    assert restored == [print]


@posix
def test_clock_gettime_follows_the_simulated_clock():
    def main():
        time.sleep(2)
        return (
            time.clock_gettime(time.CLOCK_REALTIME) - time.time(),
            time.clock_gettime_ns(time.CLOCK_REALTIME) - time.time_ns(),
            round(time.clock_gettime(time.CLOCK_MONOTONIC)),
        )

    assert call(main) == (0, 0, 2)


def test_a_wait_in_a_nested_greenlet_resumes_there():
    def wait():
        time.sleep(1)
        greenlet.getcurrent().parent.switch("half")
        time.sleep(1)
        return "done"

    def main():
        nested = greenlet.greenlet(wait)
        return nested.switch(), nested.switch(), round(time.monotonic())

    assert call(main) == ("half", "done", 2)


def test_a_nested_greenlet_is_unwound_at_the_end():
    unwound = []

    def wait():
        try:
            time.sleep(100)
        finally:
            unwound.append(round(time.monotonic()))

    assert "test_as_in_a_process.py" in str(
        fail(lambda: greenlet.greenlet(wait).switch(), eventually=[lambda net: False])
    )
    assert unwound == [10]


@pytest.mark.parametrize(("method", "seconds"), [("call_soon", 5), ("call_soon_threadsafe", 1)])
def test_only_a_threadsafe_call_wakes_a_loop_from_another_thread(method, seconds):
    async def main():
        loop, done = asyncio.get_running_loop(), asyncio.Event()
        threading.Timer(1, getattr(loop, method), [done.set]).start()
        loop.call_later(5, int)
        await done.wait()
        return round(time.monotonic())

    assert call(lambda: asyncio.run(main())) == seconds


def test_a_failure_names_the_loop_that_was_not_woken():
    async def main():
        commands = asyncio.Queue()
        threading.Timer(1, commands.put_nowait, ["on"]).start()
        await commands.get()

    assert "use loop.call_soon_threadsafe" in str(fail(main, eventually=[lambda net: False]))


@pytest.mark.processes
@pytest.mark.extended("needs an interpreter that has not imported time-machine")
def test_run_program_may_first_be_imported_in_an_agent():
    script = """
        import time
        from vicinal import Simulation, agents

        async def agent(node):
            await agents.run_program(lambda: time.sleep(99))

        print(Simulation([("a", "b")], agent, intercept=True, duration=1).run().now)
    """
    assert subprocess.check_output([sys.executable, write("late.py", script)], text=True) == "1.0\n"
