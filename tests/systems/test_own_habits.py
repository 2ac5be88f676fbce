"""Test that the orderly end of agents respects the user's own streams, timers, handlers and finalizers."""

import json
import os
import subprocess
import sys

import pytest

SCENARIO = """
topology = { edges = [["a", "b"]] }
record = { every = 0, plot = false }
mechanism = { agent = "mine:greet" }
"""
WRAPS_STDOUT = """
import io, sys
from vicinal.mechanisms import Say

assert (sys.stdout.mode, sys.stdout.fileno()) == ("w", 1)
sys.stdout = io.TextIOWrapper(sys.stdout.buffer, encoding="utf-8")

def greet(config):
    print("hello from", config.agent)
    yield Say(0)
    return 1 / config.rules.get("divisor", 1)
"""


@pytest.fixture
def wrapper(user, monkeypatch):
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    (user.folder / "s.toml").write_text(SCENARIO)
    (user.folder / "mine.py").write_text(WRAPS_STDOUT)
    return user


def test_a_module_may_wrap_standard_output(wrapper):
    program = wrapper.start("vicinal", "run", "s.toml", "--quiet", "--json")
    assert program.wait() == 0, program.err
    assert json.loads(program.out)["values"] == {"a": 1, "b": 1}
    assert program.err.count("hello from") == 2


def test_a_wrapper_of_standard_output_does_not_close_standard_error(wrapper):
    options = ("--quiet", "--json", "--lockstep", "--set=mechanism.rules.divisor=0")
    program = wrapper.start("vicinal", "run", "s.toml", *options)
    assert program.wait(traceback=True) == 1
    assert "vicinal: agent a, round 1: ZeroDivisionError" in program.err


WORKER = """
import io, sys, threading
from vicinal.node._process import ending

sys.stdout = io.StringIO()
ending.prepare_process()
threading.Timer(0.2, sys.__stdout__.write, ["saved"]).start()
ending.join_threads()
"""


def test_a_worker_of_a_sweep_accepts_any_stream_and_waits_for_timers(user):
    program = user.start("python", "-c", WORKER)
    assert (program.wait(), program.out) == (0, "saved")


TERMINATES_CHILDREN = """
import asyncio, multiprocessing, os, signal, time
from vicinal.node._process import control_socket, ending

def terminate_child():
    child = multiprocessing.get_context("fork").Process(target=time.sleep, args=(20,))
    child.start()
    child.terminate()
    child.join()
    print(child.exitcode)

async def host():
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, print)
    terminate_child()

ending.prepare_process()
signal.signal(signal.SIGTERM, lambda number, frame: os._exit(7))
terminate_child()
for loop in (None, control_socket.uvloop_factory()):
    with asyncio.Runner(loop_factory=loop) as runner:
        runner.run(host())
"""


@pytest.mark.skipif(sys.platform != "linux", reason="needs fork")
def test_a_child_inherits_the_users_handler_of_sigterm_but_not_the_hosts(user):
    program = user.start("python", "-c", TERMINATES_CHILDREN)
    assert (program.wait(), program.out.split()) == (0, ["7", "-15", "-15"])


INSTALLED = """
class Workspace:
    def close(self):
        print("deleted", flush=True)

    __del__ = close

workspace = Workspace()
"""
HOST = """
import sys
from vicinal.node._process import ending
from vicinal.node._user_code.imports import import_object

sys.path.append("site-packages")
ending.expect_user_code(None, print)
import_object("mine:workspace")
ending.run_and_exit(int)
"""


def test_a_host_does_not_run_the_finalizer_of_the_users_installed_package(user):
    (user.folder / "site-packages").mkdir()
    (user.folder / "site-packages" / "mine.py").write_text(INSTALLED)
    program = user.start("python", "-c", HOST)
    assert (program.wait(), program.out) == (0, "")


@pytest.mark.skipif(sys.platform == "win32", reason="needs a pseudo-terminal")
def test_a_command_whose_json_is_redirected_asks_no_question_at_the_terminal(wrapper):
    wrapper.run("vicinal", "run", "s.toml", "--quiet", "--lockstep", "--out=run")
    keyboard, terminal = os.openpty()
    try:
        os.write(keyboard, b"n\n")  # a question would get this answer
        command = [sys.executable, "-m", "vicinal", "check", "run", "--json"]
        done = subprocess.run(
            command, cwd=wrapper.folder, stdin=terminal, stdout=subprocess.PIPE, stderr=terminal, check=False
        )
    finally:
        os.close(keyboard)
        os.close(terminal)
    assert done.returncode == 0
    assert json.loads(done.stdout)
