"""Test that the services of a Compose project run a utility function from a module."""

import pytest

import vicinal
from tests.deploy.deployment import Deployment
from tests.mechanisms.test_utility_functions import assert_amounts
from tests.mechanisms.test_utility_functions import scenario as scenario
from vicinal._deploy.compose.project import ComposeOptions, write_project
from vicinal.topologies import load_scenario


@pytest.mark.mosquitto
@pytest.mark.broker
@pytest.mark.processes
@pytest.mark.extended("starts real processes")
def test_the_services_reach_the_optimum(mosquitto, scenario, tmp_path):
    project = write_project(load_scenario(scenario), ComposeOptions(tmp_path / "project"))
    with Deployment(project) as deployment:
        deployment.all_up()
        assert deployment.exit_code_from("recorder") == 0, deployment.err("recorder")
    assert_amounts(vicinal.open_run(project.out / "runs"), [1, 4, 9])
