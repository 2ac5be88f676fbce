"""vicinal reserves no name that a user might choose, and reports only the settings that a run has."""

import subprocess
import sys
from pathlib import Path

import networkx as nx
import pytest

import vicinal
from vicinal.mechanisms import Allocation, DirectMechanism, Say
from vicinal.topologies import load_scenario

AGENT = """
import vicinal

def largest(config):
    heard = yield vicinal.Say(config.private)
    return max(config.private, *heard.broadcasts.values())
"""
# An editable installation puts the checkout, with its folders of these names, on the path. A wheel does not.
COMMAND = """
import pathlib, sys, vicinal.command
sys.path = [folder for folder in sys.path if not pathlib.Path(folder, "topologies/scenario.py").exists()]
sys.exit(vicinal.command.main())
"""
SCENARIO = """
topology.edges = [["a", "b"]]
environment.values = {{ a = 1, b = 2 }}
mechanism = {{ agent = "{module}:largest", expected = 2 }}
record.plot = false
"""


@pytest.mark.extended("starts another program")
@pytest.mark.parametrize("module", ["node", "runner", "broker", "topologies"])
def test_an_agents_module_may_have_the_name_of_a_part_of_vicinal(module, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path(f"{module}.py").write_text(AGENT)
    Path("pair.toml").write_text(SCENARIO.format(module=module))
    command = [sys.executable, "-P", "-c", COMMAND, "run", "pair.toml", "--lockstep"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


class Quota(DirectMechanism[float]):
    forecast: float = 1.5
    silent: bool = False
    counted: int = 1

    def protocol(self, agent, need, routes):
        yield Say(None)
        return Allocation([min(need, self.forecast)])

    def utility(self, need, allocation):
        return min(need, allocation[0])


def test_a_mechanism_may_have_settings_named_forecast_silent_and_counted():
    result = vicinal.run(nx.path_graph(3), Quota, private={0: 1.0, 1: 2.0, 2: 3.0}, lockstep=True)
    assert result.allocation == {0: [1.0], 1: [1.5], 2: [1.5]}


@pytest.mark.parametrize("key", ["xi", "exchange"])
def test_a_reported_setting_is_absent_or_the_one_that_the_agents_get(key):
    loaded = load_scenario("network-corn-5")
    reported = {getattr(loaded.spec.mechanism, key), loaded.resolved()["mechanism"].get(key)}
    assert reported <= {None, loaded.rules[key]}
