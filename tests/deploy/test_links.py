"""The services of a Compose project meet the same ``links`` as agents in lockstep."""

import shutil

import pytest

import vicinal
from tests.deploy.deployment import Deployment
from tests.interface import link_agents
from vicinal._deploy.compose.project import ComposeOptions, write_project
from vicinal.topologies import load_scenario

SCENARIO = """
seed = 3
topology = { generator = "ring", agents = 3 }
record.plot = false

[mechanism]
agent = "deployed_link_agents:listen"
links = { loss = 0.2, up = 0.7, delay = [0, 3] }
"""


@pytest.mark.mosquitto
@pytest.mark.broker
@pytest.mark.processes
@pytest.mark.extended("starts real processes")
def test_the_services_have_the_losses_of_lockstep(mosquitto, tmp_path):
    shutil.copy(link_agents.__file__, tmp_path / "deployed_link_agents.py")
    scenario = tmp_path / "links.toml"
    scenario.write_text(SCENARIO)
    project = write_project(load_scenario(scenario), ComposeOptions(tmp_path / "project"))
    with Deployment(project) as deployment:
        deployment.all_up()
        assert deployment.exit_code_from("recorder") == 0, deployment.err("recorder")
    deployed = vicinal.open_run(project.out / "runs")
    in_lockstep = vicinal.run(scenario, lockstep=True)
    assert deployed.values == in_lockstep.values
    assert deployed.lost_messages == in_lockstep.lost_messages > 0
