"""Test that what agents write and print in containers is kept."""

import pytest

from tests.deploy import test_docker
from tests.deploy.deployment import WAIT, Deployment
from tests.deploy.test_docker import engine as engine
from tests.runner.launch.written import assert_whole, write_scenario
from vicinal._deploy.compose.project import ComposeOptions, write_project
from vicinal.topologies import load_scenario


@pytest.mark.extended("starts real processes")
@pytest.mark.mosquitto
@pytest.mark.broker
@pytest.mark.processes
@pytest.mark.usefixtures("mosquitto")
def test_agents_that_fail_or_are_stopped_leave_whole_files(compose, tmp_path, monkeypatch):
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    project = compose("mechanism.rules.how=raise", scenario=write_scenario(tmp_path))
    with Deployment(project) as deployment:
        deployment.all_up()
        assert deployment.processes["agent-b"].wait(WAIT) == 1
        deployment.processes["agent-a"].terminate()
        assert deployment.processes["agent-a"].wait(WAIT) == 1
    assert_whole(tmp_path)


@pytest.mark.docker
@pytest.mark.timeout(2 * test_docker.WAIT)
def test_agents_under_docker_leave_whole_files(engine, tmp_path):
    scenario = load_scenario(write_scenario(tmp_path))
    project = write_project(scenario, ComposeOptions(tmp_path / "project"))
    folder = tmp_path / "written"
    folder.mkdir(exist_ok=True)
    folder.chmod(0o777)  # the containers have a user of their own
    test_docker.override(project, **{f"agent-{name}": {"volumes": [f"{folder}:{folder}"]} for name in "ab"})
    test_docker.assert_project_succeeds(project)
    assert_whole(tmp_path)
