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

def run(protocol=largest, **more):
    return vicinal.run([("a", "b")], protocol=protocol, private={{"a": 3, "b": 8}}, plot=False, **more).values

async def run_in_a_loop():
    return run()

class Observer:
    def find_spec(self, name, path, target=None):
        if name == "vicinal.runner.api":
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
BOTH = "['fork-server', 'recorder']"
VALUES = "{'a': 8, 'b': 8}"


@pytest.mark.parametrize(
    ("call", "interrupts", "prestarted", "outcome"),
    [
        ("run()", 0, BOTH, VALUES),
        ("asyncio.run(run_in_a_loop())", 0, BOTH, VALUES),
        ("run(overrides='record.every=0')", 0, BOTH, VALUES),
        ("run(lockstep=True)", 0, "[]", VALUES),
        ("run(host=2)", 0, BOTH, "TypeError"),
        ("run(fail)", 0, BOTH, "RunFailed"),
        ("run()", 1, BOTH, "KeyboardInterrupt"),
        ("run()", 2, BOTH, "KeyboardInterrupt"),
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
