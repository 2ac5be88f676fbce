"""Test that a run of a function equals a plain loop over networkx under Compose and in a lab."""

# ruff: noqa: F811  (the fixtures are imported)

import shutil

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.deploy import test_docker
from tests.deploy.deployment import Deployment
from tests.deploy.test_docker import engine as engine
from tests.deploy.test_machines import deploy, lab, out, starts_processes  # noqa: F401
from tests.runner import node_protocols
from tests.runner.node_protocols import ROUNDS, mix_in_a_loop, spell_out
from vicinal._deploy.compose.project import ComposeOptions, write_project
from vicinal.topologies import load_scenario

GRAPH = nx.DiGraph([(10, 9), (9, "Bus 2"), ("Bus 2", 10), (10, "Bus 2")])
STARTS = {10: [0.1, 0.2], 9: [0.3, -0.7], "Bus 2": [1.1, 0.5]}
# A file's tables have only text as keys, so this module of the scenario computes the weights.
MODULE = """
from dataclasses import replace

import numpy as np
from deployed_protocols import mix


def mix_evenly(config):
    weights = dict.fromkeys(config.in_neighbours, 0.3)
    return (yield from mix(replace(config, private=(np.array(config.private), weights))))
"""
SCENARIO = f"""
[topology]
edges = [[10, 9], [9, "Bus 2"], ["Bus 2", 10], [10, "Bus 2"]]
directed = true

[mechanism]
agent = "even_mixing:mix_evenly"
rules.rounds = {ROUNDS}

[environment.values]
10 = {STARTS[10]}
9 = {STARTS[9]}
"Bus 2" = {STARTS["Bus 2"]}
"""


@pytest.fixture(scope="module")
def scenario(tmp_path_factory):
    folder = tmp_path_factory.mktemp("mixing")
    shutil.copy(node_protocols.__file__, folder / "deployed_protocols.py")
    (folder / "even_mixing.py").write_text(MODULE)
    (folder / "mixing.toml").write_text(SCENARIO)
    return folder / "mixing.toml"


def assert_equal_to_the_loop(run_dir):
    inputs = {i: (np.array(STARTS[i]), dict.fromkeys(GRAPH.predecessors(i), 0.3)) for i in GRAPH}
    assert spell_out(vicinal.open_run(run_dir).values) == spell_out(mix_in_a_loop(GRAPH, inputs))


@pytest.mark.mosquitto
@pytest.mark.broker
@pytest.mark.processes
@pytest.mark.extended("starts real processes")
def test_the_services_of_a_compose_project_equal_the_loop(mosquitto, scenario, tmp_path):
    project = write_project(load_scenario(scenario), ComposeOptions(tmp_path / "project"))
    with Deployment(project) as deployment:
        deployment.all_up()
        assert deployment.exit_code_from("recorder") == 0, deployment.err("recorder")
    assert_equal_to_the_loop(project.out / "runs")


@pytest.mark.docker
@pytest.mark.timeout(2 * test_docker.WAIT)
def test_a_run_under_compose_equals_the_loop(engine, scenario, tmp_path):
    project = write_project(load_scenario(scenario), ComposeOptions(tmp_path / "project"))
    test_docker.assert_project_succeeds(project)
    assert_equal_to_the_loop(project.out / "runs")


@starts_processes
@pytest.mark.extended("starts real processes")
def test_a_lab_equals_the_loop(lab, out):
    lab().run()
    (result_file,) = out.rglob("result.json")
    assert_equal_to_the_loop(result_file.parent)
