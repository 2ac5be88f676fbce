"""Test modules that start a run while they are being imported."""

import importlib
import sys

import pytest

import vicinal
from vicinal._cli import entry_point

MODULE = """
import asyncio, multiprocessing, os, vicinal
from vicinal.mechanisms import Say

def largest(config):
    heard = yield Say(config.private)
    return max(config.private, *heard.messages.values())

async def quiet(node):
    return 8

pair = [("a", "b")]
problem = dict(agent=largest, private={"a": 3, "b": 8})
"""
GUARD = r'the module unguarded starts a run while it is being imported.*`if __name__ == "__main__":`'
IN_PROCESSES = [pytest.mark.processes, pytest.mark.extended("starts real processes")]


@pytest.fixture
def write_module(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    yield lambda call: (tmp_path / "unguarded.py").write_text(MODULE + call)
    sys.modules.pop("unguarded", None)


@pytest.mark.parametrize(
    "call",
    [
        "vicinal.run(pair, lockstep=True, **problem)",
        "vicinal.run(pair, virtual=True, **problem)",
        "asyncio.run(vicinal.run_async(pair, lockstep=True, **problem))",
        pytest.param("vicinal.run(pair, **problem)", marks=IN_PROCESSES),
        pytest.param("vicinal.sweep(pair, seeds=2, jobs=2, **problem)", marks=IN_PROCESSES),
        pytest.param("vicinal.run(pair, quiet)", marks=IN_PROCESSES),
    ],
)
def test_a_run_that_needs_its_unfinished_module_asks_for_a_guard(write_module, tmp_path, call):
    write_module(call)
    with pytest.raises(vicinal.UserError, match=GUARD):
        importlib.import_module("unguarded")
    assert list(tmp_path.glob("runs/*")) == []


async def test_an_import_in_a_notebook_asks_for_a_guard(write_module):
    write_module("vicinal.run(pair, lockstep=True, **problem)")
    with pytest.raises((vicinal.UserError, ValueError, vicinal.topologies.ScenarioError), match=GUARD):
        importlib.import_module("unguarded")


def test_a_scenario_that_names_such_a_module_is_a_users_mistake(write_module, tmp_path, capsys):
    write_module("vicinal.run(pair, lockstep=True, **problem)")
    scenario = 'topology.edges = [["a", "b"]]\nmechanism = { agent = "unguarded:largest" }'
    (tmp_path / "first.toml").write_text(scenario)
    assert entry_point.main(["show", "first.toml"]) == 2
    assert 'if __name__ == "__main__":' in capsys.readouterr().err


@pytest.mark.extended(but=["one job"])
@pytest.mark.parametrize(
    "call",
    [
        pytest.param("works = all(vicinal.sweep(pair, lockstep=True, **problem)['kept'])", id="one job"),
        pytest.param("works = vicinal.run('star-9', lockstep=True, plot=False).passed", id="bundled"),
        pytest.param(
            "if multiprocessing.parent_process() is None:\n"
            "    works = all(vicinal.sweep(pair, seeds=2, jobs=2, **problem)['kept'])",
            id="workers with another guard",
            marks=pytest.mark.processes,
        ),
        pytest.param(
            "if 'HAS_RUN' not in os.environ:\n"
            "    os.environ['HAS_RUN'] = '1'\n"
            "    works = vicinal.run(pair, plot=False, **problem).values['a'] == 8\n"
            "    del os.environ['HAS_RUN']",
            id="processes with another guard",
            marks=pytest.mark.processes,
        ),
    ],
)
def test_other_runs_work_at_import(write_module, call):
    write_module(call)
    assert importlib.import_module("unguarded").works
