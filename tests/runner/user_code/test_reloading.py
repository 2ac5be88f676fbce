"""Test when a module that a script has imported and configured is run again."""

import importlib
import os
import py_compile
import sys
import time
from pathlib import Path

import pytest

import vicinal

SOURCE = """
from vicinal.mechanisms import Say
STEP = 1
def step(config):
    yield Say()
    return STEP
"""
LONG_AGO = 1_000_000_000


@pytest.fixture
def source(tmp_path, monkeypatch):
    """Return a module's file, whose bytecode Python does not replace."""
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    monkeypatch.syspath_prepend(tmp_path)
    path = tmp_path / "stepping.py"
    edit(path, SOURCE, LONG_AGO)
    os.utime(py_compile.compile(str(path)), (LONG_AGO, LONG_AGO))
    yield path
    del sys.modules["stepping"]


def edit(path, text, seconds):
    Path(path).write_text(text)
    os.utime(path, (seconds, seconds))


def run_step():
    return vicinal.run([("a", "b")], agent={"agent": "stepping:step"}, lockstep=True, plot=False).values["a"]


def test_an_edit_before_the_import_leaves_the_scripts_setting(source):
    edit(source, SOURCE + "# a comment\n", LONG_AGO + 60)
    module = importlib.import_module("stepping")
    module.STEP = 2
    assert (run_step(), module.STEP) == (2, 2)


def test_an_edit_after_the_import_takes_effect(source):
    importlib.import_module("stepping")
    edit(source, SOURCE.replace("= 1", "= 3"), time.time())
    assert run_step() == 3


def test_a_quick_edit_that_python_has_missed_takes_effect(source):
    edit(source, SOURCE.replace("= 1", "= 3"), LONG_AGO + 0.5)
    assert importlib.import_module("stepping").STEP == 1
    assert run_step() == 3


def test_writing_to_the_modules_log_is_no_edit(source):
    edit(source, SOURCE + "LOG = open(__file__.replace('stepping.py', 'log.txt'), 'a')", LONG_AGO + 60)
    module = importlib.import_module("stepping")
    module.STEP = 2
    with module.LOG:
        assert run_step() == 2
        os.utime(module.LOG.name, (LONG_AGO, LONG_AGO))
        assert run_step() == 2
