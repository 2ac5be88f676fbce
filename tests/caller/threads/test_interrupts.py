"""Stop runs whose step never ends, with real signals to real programs."""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from vicinal._results.record.measurements.parquet import merge_chunks, read_record

pytestmark = pytest.mark.processes

STUCK = """
import asyncio, os, re, time
from vicinal.mechanisms import Say

def line_search(how):
    os.write(1, b"stuck\\n")
    while True:
        if how == "sleeps":
            time.sleep(600)
        elif how == "holds the GIL":
            re.match("(a+)+b", "a" * 99)
        elif how == "catches":
            try:
                time.sleep(0.2)
            except BaseException:
                pass

def descend(config):
    for k in range(12):
        yield Say(1.0, record={"k": k})
        if k == 7 and config.agent == "b":
            line_search(config.rules["how"])
    return 0

async def spin(node):
    if node.id == "b":
        line_search("spins")
"""
SCENARIO = """
topology = { edges = [["a", "b"], ["b", "c"]] }
mechanism = { agent = "stuck:descend", rules = { how = "spins" } }
"""
ASYNC_SCENARIO = """
topology = { edges = [["a", "b"]] }
mechanism = { agent = "stuck:spin", duration = 1.0 }
synchrony.step_timeout = 600
"""
RUN = "vicinal.run('stuck.toml', lockstep=True, plot=False, out='run')"
EXTENDED = pytest.mark.extended("waits for the notice that follows the first Ctrl-C")


class Program:
    """A Python program in a process group of its own, whose two output streams are read as one."""

    def __init__(self, arguments):
        self.output = ""
        self.process = subprocess.Popen(
            [sys.executable, *arguments],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            env={name: x for name, x in os.environ.items() if not name.startswith("PYTEST")}
            | {"COLUMNS": "999"},
            process_group=0,
            preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),  # a background job ignores it
        )

    def read_until(self, text, count=1):
        while self.output.count(text) < count:
            line = self.process.stdout.readline()
            assert line, self.output
            self.output += line

    def press_ctrl_c(self):
        os.killpg(self.process.pid, signal.SIGINT)

    def press_ctrl_c_twice(self):
        self.read_until("stuck\n")
        self.press_ctrl_c()
        self.read_until("press Ctrl-C to interrupt it")
        self.press_ctrl_c()

    def wait(self):
        """Return the exit code, once every process that shares the output has ended."""
        self.output += self.process.stdout.read()
        return self.process.wait()

    def assert_names_step(self, caller="descend"):
        (notice, *_) = (line for line in self.output.splitlines() if "interrupted agent b in " in line)
        assert f"line_search ({Path('stuck.py').resolve()}, line " in notice
        assert f"called from {caller} (" in notice


@pytest.fixture
def start(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("stuck.py").write_text(STUCK)
    Path("stuck.toml").write_text(SCENARIO)
    Path("async.toml").write_text(ASYNC_SCENARIO)
    programs = []

    def start_program(*arguments):
        programs.append(Program(arguments))
        return programs[-1]

    yield start_program
    for program in programs:
        if program.process.poll() is None:
            os.killpg(program.process.pid, signal.SIGKILL)
        program.process.communicate()


def assert_run_is_kept():
    """Check that the run says why it has ended, and has the measurements of the rounds before."""
    assert "interrupted agent b in line_search" in json.loads(Path("run/failed.json").read_text())["error"]
    assert not Path("run/live.json").exists()
    merge_chunks(Path("run"))
    # Three agents have recorded rounds 0 to 6; the measurement of the first message is the initial one.
    assert len(read_record(Path("run"))) >= 3 * 7


@EXTENDED
@pytest.mark.parametrize(
    ("mode", "how"),
    [("lockstep", "spins"), ("lockstep", "sleeps"), ("lockstep", "catches"), ("virtual", "sleeps")],
)
def test_a_second_ctrl_c_ends_the_command_and_keeps_the_record(start, mode, how):
    program = start(
        "-m", "vicinal", "run", "stuck.toml", f"--{mode}", "--out=run", f"--set=mechanism.rules.how={how}"
    )
    program.press_ctrl_c_twice()
    assert program.wait() == 130
    program.assert_names_step()
    assert ("left in the background" in program.output) == (how != "spins")
    assert "Traceback" not in program.output
    assert_run_is_kept()


@EXTENDED
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP], ids=["SIGTERM", "SIGHUP"])
def test_one_signal_other_than_ctrl_c_ends_the_command(start, number):
    program = start("-m", "vicinal", "run", "stuck.toml", "--virtual", "--out=run")
    program.read_until("stuck\n")
    program.process.send_signal(number)
    assert program.wait() == 130
    program.assert_names_step()
    assert f"ended by {number.name}" in program.output
    assert_run_is_kept()


@EXTENDED
def test_sigterm_ends_an_async_agent_that_spins_in_the_main_thread(start):
    program = start("-m", "vicinal", "run", "async.toml", "--virtual")
    program.read_until("stuck\n")
    program.process.terminate()
    assert program.wait() == 130
    program.assert_names_step("spin")


@EXTENDED
@pytest.mark.parametrize(
    "call",
    [
        RUN,
        f"asyncio.run({RUN.replace('run(', 'run_async(')})",
        f"async def cell(): {RUN}\nasyncio.new_event_loop().run_until_complete(cell())",
    ],
    ids=["run", "run_async", "inside a loop"],
)
def test_a_second_ctrl_c_ends_a_script(start, call):
    program = start("-c", f"import asyncio, vicinal\n{call}")
    program.press_ctrl_c_twice()
    assert program.wait() == -signal.SIGINT
    program.assert_names_step()
    assert_run_is_kept()


@EXTENDED
def test_pytest_timeout_ends_a_test(start):
    # The step strikes the alarm itself, so that the limit need not guess when the run has started.
    Path("stuck.py").write_text(STUCK.replace("os.write(1,", "os.kill(os.getpid(), 14); os.write(1,"))
    Path("test_stuck.py").write_text(f"import vicinal\ndef test_stuck(): {RUN}\ndef test_next(): pass")
    program = start("-m", "pytest", "--timeout=600", "-q", "test_stuck.py")
    assert program.wait() == 1
    assert "1 failed, 1 passed" in program.output
    program.assert_names_step()
    assert_run_is_kept()


@EXTENDED
@pytest.mark.parametrize("how", ["spins", "sleeps"])
def test_a_second_ctrl_c_ends_the_workers_of_a_sweep(start, how):
    grid = {"mechanism.rules.how": [how]}
    program = start("-c", f"import vicinal; vicinal.sweep('stuck.toml', {grid}, seeds=6, jobs=2)")
    program.read_until("stuck\n", count=2)  # Ctrl-C kills a worker that is still starting
    program.press_ctrl_c_twice()
    assert program.wait() == -signal.SIGINT
    program.assert_names_step()
    assert program.output.count("stuck\n") == 2, "no queued run begins after Ctrl-C"


@EXTENDED
@pytest.mark.parametrize("jobs", [1, 2])
def test_sigterm_ends_a_sweep(start, jobs):
    program = start("-m", "vicinal", "sweep", "stuck.toml", "--seeds=0-3", f"--jobs={jobs}")
    program.read_until("stuck\n")
    program.process.terminate()
    assert program.wait() == 130
    program.assert_names_step()


@EXTENDED
def test_a_sweep_kills_a_worker_that_holds_the_gil(start):
    setting = '--set=mechanism.rules.how="holds the GIL"'
    program = start("-m", "vicinal", "sweep", "stuck.toml", "--seeds=0-1", "--jobs=2", setting)
    program.read_until("stuck\n")
    program.process.terminate()
    assert program.wait() == 130
