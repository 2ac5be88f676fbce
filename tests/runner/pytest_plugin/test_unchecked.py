"""Test the summary of passes that rest on nothing, and ``--vicinal-strict``."""

import subprocess
import sys

import pytest

TESTS = """
import pytest
from vicinal import search

async def agent(node):
    return 42

def all_return_42(net):
    return all(value == 42 for value in net.results.values())

def run(is_empty):
    search({"a": []}, agent, seeds=1, eventually=[] if is_empty else [all_return_42])

def test_empty():
    run(True)

def test_sound():
    run(False)

@pytest.mark.vicinal_unchecked
def test_intended():
    run(True)
"""
NOTICE = "not checked: no condition was given, so only an exception in an agent could have failed"


def run_pytest(folder, *options, tests=TESTS):
    (folder / "test_user.py").write_text(tests)
    command = [sys.executable, "-m", "pytest", "-q", "-W", "error", "--strict-markers", "-p", "no:asyncio"]
    done = subprocess.run([*command, *options], cwd=folder, capture_output=True, text=True, timeout=120)
    return done.returncode, done.stdout.splitlines()


@pytest.mark.extended("starts another program")
def test_the_summary_lists_only_the_test_that_checked_nothing(tmp_path):
    code, (*_, heading, test, notice, total) = run_pytest(tmp_path)
    assert code == 0
    assert "vicinal: passed, but not checked" in heading
    assert (test, notice) == ("test_user.py::test_empty", f"  {NOTICE}")
    assert total.startswith("3 passed")


@pytest.mark.extended("starts another program")
def test_the_strict_option_fails_that_test(tmp_path):
    code, lines = run_pytest(tmp_path, "--vicinal-strict")
    assert code == 1
    assert NOTICE in lines
    assert any(line.startswith("FAILED test_user.py::test_empty") for line in lines)
    assert lines[-1].startswith("1 failed, 2 passed")


ADVISED_TESTS = """
import pytest
from vicinal import Simulation

async def agent(node):
    node.parse = int
    node.broadcast("granted")
    await node.receive()

def both_are_up(net):
    return len(net.states) == 2

@pytest.mark.parametrize("seed", [0, 1, pytest.param(2, marks=pytest.mark.vicinal_unchecked)])
def test_lock(seed):
    Simulation({"a": ["b"]}, agent, seed=seed, eventually=[both_are_up]).run()
"""


@pytest.mark.extended("starts another program")
def test_each_other_notice_is_listed_once_and_fails_no_strict_test(tmp_path):
    code, lines = run_pytest(tmp_path, "--vicinal-strict", tests=ADVISED_TESTS)
    report = "\n".join(lines)
    assert code == 0
    assert [report.count(word) for word in ("node.parse", "not checked")] == [1, 0]
    assert [report.count(f"test_lock[{seed}]") for seed in range(3)] == [1, 1, 0]
