"""Test the replay of agents that change a module's variable, of which each has its own copy there too."""

import json

import pytest

import vicinal
from tests.runner.user_module import user_module as user_module
from vicinal._cli.entry_point import main

COUNTING = """
steps = 0

def count(config):
    global steps
    for _ in range(3):
        steps += 1
        yield Say(steps)
    return steps

def count_and_assert(config):
    global steps
    for k in range(3):
        assert steps == k
        steps += 1
        yield Say(steps)
    return steps
"""


def check(directory, capsys):
    capsys.readouterr()
    exit_code = main(["check", str(directory)])
    return exit_code, " ".join(capsys.readouterr().out.split())


@pytest.mark.processes
@pytest.mark.extended(but=["count"])
@pytest.mark.parametrize("function", ["count", "count_and_assert"])
def test_a_right_run_is_replayed(function, user_module, capsys):
    module = user_module(COUNTING)
    vicinal.run([("a", "b")], getattr(module, function), expected=3, out="run")
    exit_code, output = check("run", capsys)
    assert (exit_code, "✓ replay" in output) == (0, True)


def test_a_variable_does_not_excuse_a_run_in_one_process_that_cannot_be_repeated(user_module, capsys):
    source = "import os\nCALLS = []\ndef draw(config):\n    CALLS.append(1)\n    yield Say()\n"
    module = user_module(source + "    return int.from_bytes(os.urandom(6))")
    vicinal.run([("a", "b")], module.draw, lockstep=True, out="run")
    assert check("run", capsys)[0] == 1


def test_a_variable_that_changes_no_result_leaves_the_replay_checked(user_module, capsys):
    module = user_module("CALLS = []\ndef note(config):\n    CALLS.append(1)\n    yield Say()\n    return 3")
    vicinal.run([("a", "b")], module.note, lockstep=True, out="run")
    capsys.readouterr()
    assert main(["check", "run", "--json"]) == 0
    checks = json.loads(capsys.readouterr().out)["lines"]
    assert [check["verdict"] for check in checks if check["name"] == "replay"] == ["pass"]
