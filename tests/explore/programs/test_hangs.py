"""Deadlocks, refusals and Ctrl-C: nothing hangs in silence."""

import asyncio
import contextlib
import importlib
import multiprocessing
import os
import platform
import queue
import select
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import pytest

from tests.explore.programs.running import call, fail, simulate, write
from vicinal.agents import Nondeterministic

posix = pytest.mark.skipif(os.name != "posix", reason="needs signals or fork")
OLD_LOCK = threading.Lock()
INTERRUPT = signal.raise_signal.__call__  # not replaced, and so like a key that the user presses


def take_both(first, second):
    with first:
        time.sleep(1)
        with second:
            pass


def tick():
    while True:
        time.sleep(1)


def test_a_cycle_of_locks_fails_with_each_threads_line_although_another_thread_runs():
    def main():
        one, other = threading.Lock(), threading.RLock()
        threading.Thread(target=tick, name="clock").start()
        threading.Thread(target=take_both, args=[one, other], name="left").start()
        take_both(other, one)

    failure = fail(main, restart=1)
    line = take_both.__code__.co_firstlineno + 3
    assert (failure.check, round(failure.time)) == ("Deadlock", 1)
    for name in ("MainThread", "left"):
        assert f"thread {name} waits ({__file__}, line {line})" in str(failure)


def test_joining_a_thread_that_needs_ones_lock_is_a_deadlock():
    def main():
        threading.Thread(target=tick).start()
        with OLD_LOCK:
            thread = threading.Thread(target=OLD_LOCK.acquire)
            thread.start()
            thread.join()

    assert fail(main).check == "Deadlock"
    assert not OLD_LOCK.locked()


def test_a_wait_that_no_thread_can_end_is_a_deadlock():
    assert fail(lambda: threading.Event().wait()).check == "Deadlock"


def test_a_lock_that_another_thread_releases_is_no_deadlock():
    def main():
        lock = threading.Lock()
        lock.acquire()
        threading.Timer(1, lock.release).start()
        return lock.acquire()

    assert call(main)


def start_process():
    multiprocessing.get_context("fork").Process(target=Path("made").touch).start()


def wait_for_pipe():
    reader, writer = os.pipe()
    with open(reader) as file, open(writer, "w"):
        select.select([file], [], [])


@posix
@pytest.mark.parametrize(
    ("action", "name"),
    [
        (lambda: subprocess.run(["touch", "made"], check=True), r"a subprocess for \['touch'"),
        (lambda: os.system("touch made"), r"a subprocess \(os.system\)"),
        (lambda: os.kill(os.getpid(), 0), r"a signal \(os.kill\)"),
        (wait_for_pipe, r"a wait for a real file or pipe \(select\)"),
    ],
)
@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_what_is_not_simulated_is_refused_even_if_the_program_swallows_that(action, name):
    def main():
        while True:
            with contextlib.suppress(BaseException):
                action()

    with pytest.raises(Nondeterministic, match=f"the program of agent app uses {name}.*test_hangs.*a fake"):
        simulate(main, audit=False).run()
    assert not Path("made").exists()


def test_another_event_loop_is_refused_before_it_exists():
    with pytest.raises(Nondeterministic, match=f"an event loop from {__name__}"):
        simulate(lambda: asyncio.Runner(loop_factory=tick)).run()


def test_a_library_cannot_start_a_real_thread_during_its_import(monkeypatch):
    write("site-packages/eager.py", "import threading\nthreading.Thread(target=print).start()")
    monkeypatch.syspath_prepend("site-packages")
    with pytest.raises(Nondeterministic, match="import that library before the search"):
        simulate(lambda: importlib.import_module("eager")).run()


@pytest.mark.parametrize("kind", ["RLock", "local"])
def test_an_older_object_that_threads_would_share_is_refused(kind):
    old = SimpleNamespace(lock=threading.RLock(), local=threading.local())

    def use():
        if kind == "local":
            old.local.value = 1
        with old.lock if kind == "RLock" else contextlib.nullcontext():
            time.sleep(1)

    with pytest.raises(Nondeterministic, match=f"{kind} from before the program.*`fresh`"):
        simulate(lambda: threading.Thread(target=use).start()).run()


@posix
def test_the_watchdog_ends_a_wait_in_the_system():
    old = SimpleNamespace(lock=threading.Lock())
    failure = fail(lambda: (old.lock.acquire(), old.lock.acquire()), step_timeout=0.1, audit=False)
    assert failure.check == "spin"
    assert "waited for 0.1 real seconds" in failure.reason
    assert "`fresh`" in str(failure)


@posix
@pytest.mark.parametrize("audit", [False, True])
def test_the_watchdog_ends_a_busy_loop_that_swallows_exceptions(audit):
    def main():
        while True:
            try:
                while True:
                    abs(1)
            except BaseException:
                pass

    assert fail(main, step_timeout=0.1, audit=audit).check == "spin"
    calls = []
    sys.setprofile(lambda *event: calls.append(event))
    sys.setprofile(None)
    assert calls


@posix
@pytest.mark.parametrize("is_busy", [False, pytest.param(True, marks=pytest.mark.extended("computes"))])
def test_ctrl_c_ends_a_program_that_swallows_it(is_busy):
    steps = []

    def main():
        while True:
            with contextlib.suppress(BaseException):
                while steps and is_busy:
                    abs(1)
                time.sleep(1)
                steps.append(time.monotonic())
                INTERRUPT(signal.SIGINT)

    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt):
            simulate(main, step_timeout=2, variables={"steps": "shared"}).run()
    finally:
        signal.signal(signal.SIGINT, previous)
    assert len(steps) == 1


@posix
@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_multiprocessing_is_refused_with_a_recipe_that_works():
    def main():
        results = multiprocessing.Queue()
        multiprocessing.Process(target=results.put, args=(7,)).start()
        return results.get()

    with pytest.raises(Nondeterministic, match=r"uses multiprocessing.*Process=threading.Thread"):
        simulate(start_process, audit=False).run()
    assert not Path("made").exists()
    with mock.patch.multiple("multiprocessing", Process=threading.Thread, Queue=queue.Queue):
        assert call(main) == 7


@posix
@pytest.mark.parametrize("audit", [False, True])
def test_platform_answers_without_a_subprocess_and_keeps_its_answers_from_the_test(audit):
    def main():
        return platform.platform(), platform.architecture(), platform.processor(), platform.uname()

    name, _, processor, uname = call(main, audit=audit)
    assert platform.machine() in name
    assert processor == ""  # which stands for unknown
    assert uname is not platform.uname()
