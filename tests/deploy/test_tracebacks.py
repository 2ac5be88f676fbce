"""Test that the traceback of an agent in a container reaches the recorder through the broker."""

import json

import pytest

from tests.deploy.deployment import WAIT, Deployment

WRONG = """
from vicinal.mechanisms import Say

def row(rows, k):
    return rows[k]

def average(config):
    yield Say(1.0)
    row([1.0], 2 if config.agent == "b" else 0)
    yield Say(1.0)
"""
SCENARIO = """
topology.edges = [["a", "b"]]
mechanism = { agent = "wrong_row:average" }
record.every = 0
"""


@pytest.mark.extended("starts real processes")
@pytest.mark.mosquitto
@pytest.mark.broker
@pytest.mark.processes
@pytest.mark.usefixtures("mosquitto")
def test_the_agent_and_the_recorder_print_the_traceback_and_the_run_stores_it(compose, tmp_path, monkeypatch):
    (tmp_path / "wrong_row.py").write_text(WRONG)
    (tmp_path / "wrong.toml").write_text(SCENARIO)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    with Deployment(compose(scenario=tmp_path / "wrong.toml")) as deployment:
        deployment.all_up()
        for service in ("agent-b", "recorder"):
            assert deployment.processes[service].wait(WAIT) == 1
        (run_dir,) = (deployment.project.out / "runs").iterdir()
        stored = json.loads((run_dir / "failed.json").read_text())["traceback"]
        assert "line 9, in average" in stored
        assert "line 5, in row" in stored
        assert stored in deployment.err("recorder")
        assert stored in deployment.err("agent-b")
