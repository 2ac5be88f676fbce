"""A program gets what its process would get, and leaves nothing behind."""

import asyncio
import atexit
import builtins
import concurrent.futures
import contextlib
import datetime
import importlib
import io
import logging
import logging.config
import os
import queue
import sched
import selectors
import signal
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path

import pytest

from tests.explore.programs.running import call, crash, fail, simulate, write
from vicinal import Simulation, explore
from vicinal.agents import Nondeterministic, run_program
from vicinal.errors import UserError

COUNTER = """
    import sys, time
    import helper

    def main():
        helper.starts += 1
        with open("starts", "a") as file:
            print(__name__, helper.starts, *sys.argv[1:], file=file)
        time.sleep(100)

    if __name__ == "__main__":
        main()
"""


@pytest.mark.parametrize(
    ("program", "name"),
    [("app.py", "__main__"), (Path("app.py"), "__main__"), ("app", "__main__"), ("app:main", "app")],
)
def test_each_start_has_fresh_globals_and_its_command_line(program, name):
    write("app.py", COUNTER)
    write("helper.py", "starts = 0")
    simulate(program, ["-q"], faults=crash(1)).run()
    assert Path("starts").read_text().splitlines() == [f"{name} 1 -q"] * 2
    assert not {"app", "helper"} & sys.modules.keys()


def test_fresh_hides_a_module_that_the_test_has_imported(monkeypatch):
    write("lib/counted.py", "starts = 0")
    monkeypatch.syspath_prepend("lib")
    tests_own = importlib.import_module("counted")
    try:
        assert call(lambda: importlib.import_module("counted"), fresh=["counted"]) is not tests_own
        assert call(lambda: importlib.import_module("counted")) is tests_own
    finally:
        del sys.modules["counted"]


def test_two_agents_run_one_program_with_their_own_globals():
    write(
        "app.py", "import sys, time, helper\nhelper.name = sys.argv[1]\ntime.sleep(1)\nsys.exit(helper.name)"
    )
    write("helper.py", "")

    async def agent(node):
        try:
            await run_program("app.py", [node.id])
        except SystemExit as error:
            return error.code

    assert Simulation([("a", "b")], agent, intercept=True).run().results == {"a": "a", "b": "b"}


def test_all_dates_follow_the_simulated_clock():
    kept = datetime.datetime.now

    def read():
        first = kept(datetime.UTC)
        scheduler = sched.scheduler()
        scheduler.enter(5, 0, int)
        scheduler.run()
        return datetime.date.today().year, (datetime.datetime.now(datetime.UTC) - first).total_seconds()

    assert call(read) == (2023, pytest.approx(5, abs=1e-5))


def test_a_program_exits_when_its_last_ordinary_thread_does():
    def main():
        threading.Thread(target=time.sleep, args=[3]).start()
        threading.Thread(target=time.sleep, args=[7], daemon=True).start()

    failure = fail(main)
    assert (failure.check, round(failure.time)) == ("SystemExit", 3)
    assert "pass restart=1" in str(failure)


def test_restart_starts_it_again_after_the_delay(caplog):
    starts = []

    def main():
        starts.append(round(time.monotonic()))
        threading.Timer(1, os._exit, [3]).start()
        time.sleep(100)

    simulate(main, restart=3).run()
    assert starts == [0, 4, 8]
    assert "is restarted without any fault, after SystemExit: 3" in caplog.text
    caplog.clear()
    assert (
        "exit with SystemExit (3)"
        in fail(main, restart=3, faults=crash(2), eventually=[lambda net: False]).diagram
    )
    assert "is restarted" not in caplog.text


def test_restart_does_not_hide_a_program_that_cannot_start():
    failure = fail("no_such_module", restart=1)
    assert failure.check == "ImportError"
    assert "exited before it waited for anything, so it is not restarted" in str(failure)


@pytest.mark.parametrize("where", ["main", "thread", "task", "kept task", "callback"])
def test_a_program_survives_an_exception_that_its_process_would_survive(where, caplog):
    async def divide():
        return 1 / 0

    async def main():
        kept = []
        if where == "thread":
            threading.Thread(target=lambda: 1 / 0).start()
        elif where == "main":
            threading.Thread(target=time.sleep, args=[100]).start()
            await divide()
        elif where == "callback":
            asyncio.get_running_loop().call_soon(lambda: 1 / 0)
        else:
            kept.append(asyncio.create_task(divide()))
        if where == "task":
            kept.clear()
        await asyncio.Event().wait()

    simulate(main).run()
    assert "goes on after" in caplog.text
    assert "raised ZeroDivisionError" in str(fail(main, eventually=[lambda net: False]))


def test_threads_have_their_own_event_loops_and_coroutines_may_block():
    async def answer():
        time.sleep(1)  # noqa: ASYNC251
        return await asyncio.to_thread(lambda: threading.current_thread().name)

    async def ask(loop):
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(answer(), loop))

    def main():
        loop = asyncio.new_event_loop()
        threading.Thread(target=loop.run_forever, daemon=True).start()
        with pytest.raises(RuntimeError):
            asyncio.get_running_loop()
        return asyncio.run(ask(loop)), round(time.monotonic())

    assert call(main) == ("asyncio_0", 1)


def test_blocking_sockets_and_selectors_wait():
    def main():
        left, right = socket.socketpair()
        threading.Timer(1, left.sendall, [bytes(600_000)]).start()  # more than the window takes
        with selectors.DefaultSelector() as selector:
            selector.register(right, selectors.EVENT_READ)
            counts = [len(selector.select(0.5)), len(selector.select())]
        with right.makefile("rb") as file:
            counts.append(len(file.read(600_000)))
        right.settimeout(2)
        with pytest.raises(TimeoutError):
            right.recv(1)
        return counts, round(time.monotonic())

    assert call(main) == ([0, 1, 600_000], 3)


def test_a_socket_stays_open_until_its_file_is_closed():
    def main():
        left, right = socket.socketpair()
        with right.makefile("rb") as file:
            right.close()
            left.sendall(b"late\n")
            line = file.readline()
        with left:
            return line, left.recv(1)

    assert call(main) == main() == (b"late\n", b"")


def test_time_passes_for_a_thread_that_only_polls():
    def main():
        done = threading.Event()
        threading.Timer(0.5, done.set).start()
        while not done.is_set():
            time.sleep(0)
        return time.monotonic()

    assert call(main) == pytest.approx(0.5, abs=0.02)


def test_a_set_of_futures_has_the_order_that_the_seed_gives_it():
    def main():
        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            done = concurrent.futures.wait([pool.submit(int, k) for k in range(8)]).done
        return [future.result() for future in done]

    assert call(main) == call(main) != call(main, seed=1)


def test_a_search_says_what_to_do_about_a_library_that_keeps_state():
    starts = io.StringIO()

    async def agent(node):
        node.state["starts"] = starts.getvalue()
        await run_program(lambda: (starts.write("1"), time.sleep(100)))

    with pytest.raises(Nondeterministic, match=r"\. If the program reads this machine.*psutil.*in `fresh`"):
        explore([("a", "b")], agent, intercept=True, duration=1)


def test_a_crash_unwinds_threads_and_tasks_and_frees_a_shared_lock():
    unwound = []

    async def main(shared=[]):  # noqa: B006
        if not shared:
            shared.append(threading.Lock())
        assert shared[0].acquire(False)
        threading.Thread(target=resist).start()
        try:
            await asyncio.sleep(100)
        finally:
            unwound.append(round(time.monotonic()))

    def resist():
        while True:
            with contextlib.suppress(BaseException):
                time.sleep(1)

    simulate(main, faults=crash(2), variables={"main.shared": "own"}).run()
    assert unwound == [2, 10]


def describe_interpreter():
    owners = [threading, threading.Thread, queue, os, signal, socket, selectors, time, atexit, builtins]
    owners += [subprocess.Popen, logging.Logger, asyncio, asyncio.events, selectors.SelectSelector]
    loggers = [logging.root, logging.getLogger("vicinal"), logging.getLogger("library")]
    return (
        [socket.getdefaulttimeout(), *(dict(vars(owner)) for owner in owners)],
        [(list(one.handlers), one.level, one.disabled, one.parent) for one in loggers],
        (list(sys.argv), list(sys.path), sys.modules["__main__"], Path.cwd(), threading.enumerate()),
        (signal.getsignal(signal.SIGINT), signal.getsignal(signal.SIGTERM), datetime.date.today().year),
    )


def test_the_interpreter_is_as_it_was_between_steps_and_afterwards():
    def main():
        logging.config.dictConfig({"version": 1})
        logging.basicConfig(filename="log", level=logging.DEBUG)
        logging.getLogger("library").addHandler(logging.StreamHandler())
        signal.signal(signal.SIGTERM, print)
        socket.setdefaulttimeout(1)
        sys.argv.append("more")
        sys.path.append("more")
        os.chdir("..")
        threading.Thread(target=input).start()
        asyncio.run(asyncio.sleep(100))

    before = describe_interpreter()
    with simulate(main) as simulation:
        simulation.advance(1)
        assert describe_interpreter()[:2] == before[:2]
        simulation.advance(1)
    assert describe_interpreter() == before


def test_a_library_that_a_program_has_imported_keeps_the_real_functions(monkeypatch):
    write("site-packages/library.py", "from threading import Lock, get_ident\nguard = Lock()")
    monkeypatch.syspath_prepend("site-packages")
    library = call(lambda: importlib.import_module("library"))
    assert sys.modules.pop("library") is library
    assert (library.Lock, library.get_ident) == (threading.Lock, threading.get_ident)
    with library.guard:
        assert not library.guard.acquire(timeout=0.001)


def test_it_is_refused_outside_a_simulation():
    with pytest.raises(ValueError, match="only in a simulation with intercept=True"):
        asyncio.run(run_program(print))


@pytest.mark.parametrize(
    ("program", "options", "text"),
    [
        ("missing.py", {}, "there is no file"),
        (None, {}, "expected a file, module, entry point or function"),
        (print, {"args": "-q"}, "args: got '-q'; expected a list of strings"),
        (print, {"restart": True}, "expected a number of seconds above 0"),
    ],
)
def test_a_wrong_argument_is_named(program, options, text):
    assert text in fail(program, **options).reason


def test_without_the_extra_the_error_says_what_to_install(monkeypatch):
    monkeypatch.delattr(sys.modules[run_program.__module__], "Program")
    with pytest.raises(ImportError, match="time-machine") as caught:
        simulate(print).run()
    assert isinstance(caught.value, UserError)  # so a command exits with 2
