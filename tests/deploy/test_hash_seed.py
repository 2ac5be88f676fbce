"""Test that ``vicinal start`` gets the shared hash seed however Python was started, or says so."""

import os
import subprocess
import sys

import pytest

from vicinal._deploy import hash_seed

PROGRAM = """
import sys
from vicinal._deploy.hash_seed import restart_with_hash_seed
restart_with_hash_seed()
print(hash("key"), sys.flags.optimize, sys.flags.no_user_site, *sys.argv[1:])
"""


@pytest.mark.processes
@pytest.mark.extended("starts Python three times")
@pytest.mark.parametrize(("option", "seed", "no_user_site"), [("-E", "", 0), ("-sE", "7", 1), ("-I", "", 1)])
def test_a_python_that_ignores_its_variables_gets_the_seed_and_no_other(tmp_path, option, seed, no_user_site):
    def run(*arguments, **variables):
        command = [sys.executable, *arguments]
        return subprocess.check_output(command, env=os.environ | variables, text=True).split()

    (tmp_path / "program").write_text(PROGRAM)
    (expected,) = run("-c", "print(hash('key'))", PYTHONHASHSEED=seed or "1")
    printed = run(option, tmp_path / "program", "-E", PYTHONHASHSEED=seed, PYTHONOPTIMIZE="1")
    assert printed == [expected, "0", str(no_user_site), "-E"]


@pytest.mark.parametrize(("seed", "warns"), [("random", True), ("5", False)])
def test_a_system_that_cannot_restart_says_how_to_set_the_seed(monkeypatch, capsys, seed, warns):
    monkeypatch.setattr(hash_seed, "is_posix", lambda: False)
    monkeypatch.setenv("PYTHONHASHSEED", seed)
    hash_seed.restart_with_hash_seed()
    assert ("PYTHONHASHSEED=1" in capsys.readouterr().err) == warns
