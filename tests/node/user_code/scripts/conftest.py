"""Fixtures that run a text as the main script, in this process or in a new one."""

import subprocess
import sys
import textwrap
from types import ModuleType

import pytest

HEADER = "import functools, numpy as np, vicinal; from vicinal.mechanisms import Say\n"


@pytest.fixture
def script(tmp_path, monkeypatch):
    """Return a function from source text to its module, which stays ``__main__`` during the test."""
    monkeypatch.chdir(tmp_path)

    def execute(source):
        file = tmp_path / "study.py"
        file.write_text(HEADER + textwrap.dedent(source))
        main = ModuleType("__main__")
        main.__file__ = str(file)
        monkeypatch.setitem(sys.modules, "__main__", main)
        exec(compile(file.read_text(), file, "exec"), vars(main))
        return main

    return execute


@pytest.fixture
def run_script(tmp_path):
    """Return a function from source text to the finished process that has run it."""

    def run(source):
        (tmp_path / "study.py").write_text(HEADER + textwrap.dedent(source))
        done = subprocess.run(
            [sys.executable, "study.py"], cwd=tmp_path, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, done.stderr
        return done

    return run
