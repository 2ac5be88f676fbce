"""The six classics of ``docs/examples`` give one result, however they are run."""

import importlib
import runpy
from pathlib import Path

import numpy as np
import pytest

import vicinal
from vicinal._cli.entry_point import main

FOLDER = Path(__file__).parents[2] / "docs/examples/classics"
NAMES = ["echo", "bellman_ford", "spanning_tree", "luby", "pagerank", "admm"]
CRASHES = [{"kind": "crash", "agents": [i], "at": at, "down": 0.2} for i, at in ((1, 0.005), (2, 0.1))]
FAULTS = {"loss": 0.2, "until": 5, "event": CRASHES}
MODES = {
    "lockstep": {"lockstep": True},
    "virtual": {"virtual": True, "faults": FAULTS},
    "processes": {},
    "groups": {"hosts": 2, "overrides": {"broker.connections": "group"}},
}


def run_script(name, mode, monkeypatch):
    """Run a script, with its own assertions, in a mode. Return its result, its graph and its arguments."""
    run = vicinal.run
    given = {}

    def run_in_mode(graph, agent, lockstep, **problem):
        given.update(problem, agent=agent)
        return run(graph, agent, **problem, **MODES[mode], out=mode)

    with monkeypatch.context() as patch:
        patch.setattr(vicinal, "run", run_in_mode)
        variables = runpy.run_path(str(FOLDER / f"{name}.py"), run_name="__main__")
    return variables["result"], variables["graph"], given


def count(result):
    return result.rounds, result.sent_messages, result.sent_bytes


@pytest.mark.processes
@pytest.mark.extended(but=["bellman_ford"])
@pytest.mark.parametrize("name", NAMES)
def test_a_classic_has_one_result(name, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    first, graph, problem = run_script(name, "lockstep", monkeypatch)
    usual = {"slow", "interpreted-input"} if name == "pagerank" else {"slow"}  # its graph has self-loops
    assert {notice.name for notice in first.notices} <= usual
    for mode in ("virtual", "processes", "groups"):
        result, _, _ = run_script(name, mode, monkeypatch)
        np.testing.assert_equal(result.values, first.values)
        assert count(result) == count(first)
        assert result.numbers.get("rounds_without_waits") == first.numbers.get("rounds_without_waits")
        assert {notice.name for notice in result.notices} <= {"faults", "repaired-loss", *usual}
        assert result.passed
        assert result.restarts == 2 if mode == "virtual" else result.messages == first.messages

    # The commands need a function that they can import.
    monkeypatch.syspath_prepend(FOLDER)
    agent = getattr(importlib.import_module(name), problem.pop("agent").__name__)
    vicinal.run(graph, agent, **problem, **MODES["virtual"], out="stored")
    assert main(["check", "stored"]) == 0
    assert main(["simulate", "stored/resolved.json", "--seeds", "0-3", "--jobs", "1"]) == 0
    frame = vicinal.sweep(graph, agent=agent, **problem, sent=True, lockstep=True)
    assert tuple(frame[column][0] for column in ("rounds", "sent.messages", "sent.bytes")) == count(first)
