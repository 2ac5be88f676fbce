"""Test the agents' thread without signals, and the private names of CPython on which it relies."""

import asyncio
import cProfile
import gc
import importlib
import pstats
import subprocess
import sys
import threading

import pytest

import vicinal
from vicinal._caller.threads import agent_thread
from vicinal._caller.threads.deadline import STEP_DEADLINE, StepDeadline
from vicinal.mechanisms import Say

PAIR = [("a", "b")]
MODES = pytest.mark.parametrize("mode", ["lockstep", "virtual"])


async def start_cancelled_run(step, deadline, notices):
    """Start a run in which agent b calls ``step``, and cancel it during that call."""
    entered = threading.Event()

    def protocol(config):
        yield Say(0)
        if config.agent == "b":
            step(entered)
        while True:
            yield Say(0)

    STEP_DEADLINE.set(deadline)
    running = asyncio.create_task(vicinal.run_async(PAIR, protocol, lockstep=True, warn=notices.append))
    await asyncio.to_thread(entered.wait)
    running.cancel()
    return running


def test_a_time_limit_that_strikes_while_the_thread_starts_ends_the_step(monkeypatch):
    entered, has_ended = threading.Event(), threading.Event()
    run_in_executor = asyncio.BaseEventLoop.run_in_executor

    class TimeLimit(BaseException):
        pass

    def spin(config):
        yield Say(0)
        try:
            while not has_ended.wait(0.01):
                entered.set()
        finally:
            has_ended.set()

    def strike_in_the_step(loop, executor, function, *arguments):
        outcome = run_in_executor(loop, executor, function, *arguments)
        if function.__qualname__ == "_AgentThread.run":
            entered.wait()
            outcome.cancel()
            raise TimeLimit
        return outcome

    monkeypatch.setattr(asyncio.BaseEventLoop, "run_in_executor", strike_in_the_step)
    with pytest.raises(TimeLimit) as caught:
        vicinal.run(PAIR, spin, lockstep=True, variables={"has_ended": "shared"}, warn=lambda notice: None)
    assert has_ended.is_set()
    assert "interrupted agent a in " in str(caught.value.__notes__)


async def test_a_cancellation_lets_the_step_finish_and_names_it(monkeypatch):
    monkeypatch.setattr(agent_thread, "HINT_SECONDS", 0.0)
    named, finished = threading.Event(), []

    class Notices(list):
        def append(self, notice):
            super().append(notice)
            named.set()

    def slow_step(entered):
        entered.set()
        finished.append(named.wait(60))

    notices = Notices()
    with pytest.raises(asyncio.CancelledError):
        await (await start_cancelled_run(slow_step, StepDeadline(), notices))
    assert finished == [True]
    assert notices[0].startswith(f"waiting for agent b in slow_step ({__file__}, line ")


async def test_the_deadline_interrupts_a_step_and_runs_its_finally_block():
    cleaned = []

    def endless_step(entered):
        try:
            entered.set()
            while True:
                pass
        finally:
            cleaned.append(True)

    deadline = StepDeadline()
    deadline.shorten(0.0)
    with pytest.raises(asyncio.CancelledError):
        await (await start_cancelled_run(endless_step, deadline, []))
    assert cleaned == [True]
    assert deadline.notices[0].startswith("interrupted agent b in endless_step (")


async def test_a_blocked_step_is_left_with_the_collector_on_and_ends_when_it_wakes(monkeypatch):
    monkeypatch.setattr(agent_thread, "UNWIND_SECONDS", 0.0)
    lock, threads = threading.Lock(), []

    def blocked_step(entered):
        threads.append(threading.current_thread())
        entered.set()
        lock.acquire()

    deadline, notices = StepDeadline(), []
    deadline.shorten(0.0)
    with lock:
        with pytest.raises(asyncio.CancelledError):
            await (await start_cancelled_run(blocked_step, deadline, notices))
        assert gc.isenabled()
    threads[0].join(60)
    assert not threads[0].is_alive()
    assert any(notice.startswith("interrupted agent b in blocked_step (") for notice in notices)


async def test_work_outside_a_step_is_never_interrupted():
    # Only Python's own code runs in the thread, as while a record is written.
    release = threading.Event()
    deadline = StepDeadline()
    deadline.shorten(0.0)
    STEP_DEADLINE.set(deadline)
    running = asyncio.create_task(agent_thread.run_in_agent_thread(release.wait, pytest.fail))
    await asyncio.sleep(0)
    running.cancel()
    assert not (await asyncio.wait({running}, timeout=3 * agent_thread.POLL_SECONDS))[0]
    release.set()
    with pytest.raises(asyncio.CancelledError):
        await running
    assert deadline.notices == []


def test_a_step_may_run_an_event_loop_and_its_threads_are_no_daemons():
    # This fails if CPython renames `Thread._daemonic`.
    def protocol(config):
        yield Say(0)
        return [asyncio.run(asyncio.sleep(0, "ran")), threading.Thread().daemon]

    assert vicinal.run(PAIR, protocol, lockstep=True).values["a"] == ["ran", False]


def heavy():
    return sum(range(1000))


def work(config):
    for _ in range(10):
        yield Say(heavy())
    return 0


def count_heavy_calls(mode):
    with cProfile.Profile() as profile:
        vicinal.run(PAIR, work, **{mode: True})
    return [calls for (_, _, name), (_, calls, *_) in pstats.Stats(profile).stats.items() if name == "heavy"]


@MODES
@pytest.mark.extended(but=["lockstep"])
def test_cprofile_counts_the_calls_of_the_agents(mode):
    assert count_heavy_calls(mode) == [2 * 10]
    assert sys.getprofile() is None


async def test_cprofile_sees_the_agents_from_inside_an_event_loop():
    assert count_heavy_calls("lockstep") == [2 * 10]


DEBUGGED = """
import asyncio, sys, vicinal
from vicinal.mechanisms import Say

def work(config):
    secret = config.agent * 3
    yield Say(0)
    return 0

def main():
    vicinal.run([("a", "b")], work, **{sys.argv[1]: True})

async def cell():
    main()

asyncio.run(cell()) if "cell" in sys.argv else main()
print("finished")
"""


@pytest.mark.extended("starts Python under a debugger")
@pytest.mark.processes
@pytest.mark.parametrize("arguments", ["lockstep", "virtual", "lockstep cell"])
def test_pdb_stops_in_each_agent_and_then_in_the_script(arguments, tmp_path):
    # From Python 3.14, this fails if bdb renames `_tracing_thread`.
    (tmp_path / "debugged.py").write_text(DEBUGGED)
    commands = ["b 6", "b 17", "c", "n", "p secret", "c", "n", "p secret", "c", "p __name__", "c", "q"]
    command = [sys.executable, "-m", "pdb", tmp_path / "debugged.py", *arguments.split()]
    done = subprocess.run(command, input="\n".join(commands), capture_output=True, text=True, check=True)
    for shown in ("'aaa'", "'bbb'", "'__main__'", "finished"):
        assert f"(Pdb) {shown}\n" in done.stdout


def test_a_module_is_unfinished_during_its_first_import_only(tmp_path, monkeypatch):
    # This fails if CPython renames `ModuleSpec._initializing`. Other threads need not wait for a reload.
    source = "from vicinal._caller.threads import stacks\nunfinished = stacks.list_unfinished_imports()"
    (tmp_path / "half_imported.py").write_text(source)
    monkeypatch.syspath_prepend(tmp_path)
    try:
        module = importlib.import_module("half_imported")
        assert module.unfinished == {"half_imported"}
        assert importlib.reload(module).unfinished == set()
    finally:
        del sys.modules["half_imported"]
