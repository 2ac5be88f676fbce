"""Test that what agents write and print in containers is kept."""

import pytest

from tests.runner.deploy.deployment import WAIT, Deployment
from tests.runner.launch.written import assert_whole, write_scenario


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
