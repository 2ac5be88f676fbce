"""One process runs the scenarios of several folders, each with its own modules of the same names."""

import sys

import pytest

import vicinal
from vicinal.topologies import load_scenario

SCENARIO = """
[topology]
edges = [["a", "b"]]
[mechanism]
agent = "agent:agent"
"""
# The same in all folders, so only the module that it imports tells them apart.
AGENT = """
from dataclasses import dataclass

import vicinal
from helper import NUMBER


@vicinal.message
@dataclass
class Offer:
    number: int


def agent(config):
    heard = yield vicinal.Say(Offer(NUMBER))
    return [offer.number for offer in heard.broadcasts.values() if isinstance(offer, Offer)]
"""


@pytest.fixture(autouse=True)
def _forget_imports(monkeypatch):
    monkeypatch.setattr(sys, "path", [*sys.path])
    yield
    for name in ("agent", "helper", "script"):
        sys.modules.pop(name, None)


@pytest.fixture
def scenarios(tmp_path):
    for number in range(3):
        folder = tmp_path / f"project{number}"
        folder.mkdir()
        (folder / "scenario.toml").write_text(SCENARIO)
        (folder / "agent.py").write_text(AGENT)
        (folder / "helper.py").write_text(f"NUMBER = {number}\n")
    return sorted(tmp_path.glob("*/scenario.toml"))


def read_number(source, **mode):
    (number,) = vicinal.run(source, **(mode or {"lockstep": True})).values["a"]
    return number


def test_each_runs_its_own_code_in_any_order(scenarios):
    order = [0, 1, 2, 0, 2, 1, 1, 0]
    assert [read_number(scenarios[k]) for k in order] == order


def test_a_scenario_that_was_loaded_before_another_keeps_its_code(scenarios):
    loaded = [load_scenario(path) for path in scenarios]
    assert [read_number(loaded[k]) for k in (0, 2, 1, 0)] == [0, 2, 1, 0]


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_processes_get_the_code_of_their_own_scenario(scenarios):
    assert [read_number(scenarios[k], hosts=1) for k in (0, 1, 0)] == [0, 1, 0]


def test_a_module_of_the_program_itself_never_gives_way(scenarios, monkeypatch):
    monkeypatch.syspath_prepend(scenarios[0].parent)
    assert read_number(scenarios[0]) == 0
    with pytest.raises(vicinal.ScenarioError, match="not already in use"):
        read_number(scenarios[1])


def test_a_module_in_which_the_program_has_set_a_value_never_gives_way(scenarios):
    first = load_scenario(scenarios[0])
    assert read_number(scenarios[1]) == 1
    sys.modules["helper"].NUMBER = 7
    with pytest.raises(vicinal.UserError, match="not already in use"):
        read_number(first)


@pytest.mark.extended("writes three projects")
def test_two_projects_of_compose_run_and_can_be_written_again(tmp_path):
    def largest(config):
        heard = yield vicinal.Say(config.private)
        return max(config.private, *heard.broadcasts.values())

    def smallest(config):
        heard = yield vicinal.Say(config.private)
        return min(config.private, *heard.broadcasts.values())

    def has_weight(net):
        return net.graph.edges[0, 1]["weight"] == 5

    options = {"private": {0: 3, 1: 8}, "eventually": [has_weight], "page": False}
    first, second = (
        vicinal.compose([(0, 1, {"weight": 5})], agent, out=tmp_path / agent.__name__, **options)
        / "scenario.toml"
        for agent in (largest, smallest)
    )
    assert vicinal.run(first, lockstep=True).values[0] == 8
    again = vicinal.compose(second, out=tmp_path / "again", page=False) / "scenario.toml"
    results = [vicinal.run(path, lockstep=True) for path in (again, first, second)]
    assert [(result.passed, result.values[0]) for result in results] == [(True, 3), (True, 8), (True, 3)]
