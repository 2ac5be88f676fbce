"""Test that pytest compiles the user's tests, but not vicinal."""

import subprocess
import sys

import pytest

CONFTEST = """
import sys

early = set(sys.modules)  # the plugin's own modules are imported before it can act
import vicinal.runner.testing

def pytest_terminal_summary(terminalreporter):
    later = [module for name, module in sys.modules.items() if name not in early]
    loaders = {type(module.__loader__).__name__ for module in later if module.__name__.startswith("vicinal.")}
    terminalreporter.write_line(f"loaders: {sorted(loaders)}")
"""
TESTS = """
import vicinal
from vicinal.runner.testing import assert_same_in_all_modes

def echo(config):
    yield vicinal.Say(1)
    return 20

def test_own_assert():
    values = vicinal.run([(0, 1)], echo, lockstep=True, out=False).values
    assert values[0] + values[1] == 41

def tell_the_process(config):
    import os
    yield vicinal.Say(os.getpid())

def test_helper():
    assert_same_in_all_modes([(0, 1)], tell_the_process)
"""


@pytest.mark.extended("starts another program")
def test_vicinal_loads_from_its_bytecode_and_failures_keep_their_explanations(tmp_path):
    (tmp_path / "conftest.py").write_text(CONFTEST)
    (tmp_path / "test_user.py").write_text(TESTS)
    command = [sys.executable, "-m", "pytest", "-q", "--tb=short"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120)
    assert "loaders: ['SourceFileLoader']" in done.stdout
    assert "assert (20 + 20) == 41" in done.stdout
    (error,) = [line for line in done.stdout.splitlines() if line.startswith("E   AssertionError")]
    assert "round 0" in error
    assert "agent 0" in error
