"""Test the processes that a script's first run starts beside its imports."""

import subprocess
import sys

import pytest

pytestmark = [pytest.mark.processes, pytest.mark.extended("starts an interpreter")]

# The script looks at its children while it imports the runner, and again after the call, when it is still
# alive and its children cannot have ended merely because it has.
SCRIPT = """
import asyncio, signal, sys
import vicinal
from tests.runner.launch import table
from vicinal.mechanisms import Say

def largest(config):
    heard = yield Say(config.private)
    return max(config.private, *heard.messages.values())

def fail(config):
    yield Say(1 / 0)

def run(agent=largest, **more):
    return vicinal.run([("a", "b")], agent, private={{"a": 3, "b": 8}}, **more).values

async def run_in_a_loop():
    return run()

class Observer:
    def find_spec(self, name, path, target=None):
        if name == "vicinal.runner.api":
            table.until(lambda: "other" not in table.by_role(), "each new process shows its command")
            print(sorted(table.by_role()))
            for _ in range({interrupts}):
                signal.raise_signal(signal.SIGINT)

signal.signal(signal.SIGINT, signal.default_int_handler)
vicinal.run
print(sorted(table.by_role()))
sys.meta_path.insert(0, Observer())
try:
    print({call})
except BaseException as error:
    print(type(error).__name__)
print(sorted(table.by_role()))
"""
SERVER = "['fork-server']"
VALUES = "{'a': 8, 'b': 8}"


@pytest.mark.parametrize(
    ("call", "interrupts", "prestarted", "outcome"),
    [
        ("run()", 0, SERVER, VALUES),
        ("asyncio.run(run_in_a_loop())", 0, SERVER, VALUES),
        ("run(overrides='record.every=0')", 0, SERVER, VALUES),
        ("run(lockstep=True)", 0, "[]", VALUES),
        ("run(host=2)", 0, SERVER, "TypeError"),
        ("run(fail)", 0, SERVER, "RunFailed"),
        ("run()", 1, SERVER, "KeyboardInterrupt"),
        ("run()", 2, SERVER, "KeyboardInterrupt"),
    ],
)
def test_processes_start_beside_the_imports_and_none_is_left(
    tmp_path, monkeypatch, pytestconfig, call, interrupts, prestarted, outcome
):
    monkeypatch.setenv("VICINAL_START", "fork")
    monkeypatch.setenv("PYTHONPATH", str(pytestconfig.rootpath))
    script = SCRIPT.format(call=call, interrupts=interrupts)
    (tmp_path / "study.py").write_text(script)
    done = subprocess.run(
        [sys.executable, "-Werror", "study.py"], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert (done.stdout.splitlines(), done.stderr) == (["[]", prestarted, outcome, "[]"], "")


MODULE = """
import os
from vicinal.mechanisms import Say

if os.path.isdir("data"):  # only in the script's process
    {change}

def look(config):
    yield Say(1, record={{"x": 1.0}})
    return os.environ.get("STUDY")
"""
RUN_MODULE = """
import vicinal
from tests.runner.launch import table

mechanism = {"agent": "mine:look"}
result = vicinal.run([("a", "b")], mechanism, private={"a": 3, "b": 8}, out="out", plot=False)
print(result.values["a"], result.notices, sorted(table.by_role()))
"""


@pytest.mark.parametrize(
    ("change", "seen"), [("os.environ['STUDY'] = 'wind'", "wind"), ("os.chdir('data')", None)]
)
def test_processes_inherit_what_the_users_module_changes_as_it_is_imported(
    tmp_path, monkeypatch, pytestconfig, change, seen
):
    monkeypatch.setenv("VICINAL_START", "fork")
    monkeypatch.setenv("PYTHONPATH", str(pytestconfig.rootpath))
    (tmp_path / "data").mkdir()
    (tmp_path / "mine.py").write_text(MODULE.format(change=change))
    (tmp_path / "study.py").write_text(RUN_MODULE)
    done = subprocess.run(
        [sys.executable, "study.py"], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert (done.stdout, done.stderr) == (f"{seen} [] []\n", "")
