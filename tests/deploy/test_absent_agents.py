"""Stop, kill and pause the processes of idle agents from outside, and read what the run has logged."""

import json
import os
import signal
import subprocess
import sys

import pytest

from tests.deploy.deployment import WAIT, Deployment
from tests.deploy.test_docker import until
from vicinal._deploy.compose.project import ComposeOptions, write_project
from vicinal._results.record.journal.events import read_events
from vicinal.topologies import load_scenario

pytestmark = [pytest.mark.processes, pytest.mark.extended("waits for a real silence")]

AGENT = """
import asyncio, os, pathlib

async def idle(node):
    pathlib.Path(node.rules["folder"], f"{node.id}.{os.getpid()}.pid").touch()
    await asyncio.Event().wait()
"""
SIGNALS = {"stopped": signal.SIGTERM, "killed": signal.SIGKILL, "paused": signal.SIGSTOP}
EXPECTED = {"stopped": ["stopped"], "killed": ["down"], "paused": ["silent", "back"]}


@pytest.fixture
def scenario(tmp_path):
    (tmp_path / "idle_agent.py").write_text(AGENT)
    rules = {"folder": str(tmp_path)}
    content = {
        "topology": {"edges": [["idle", name] for name in SIGNALS]},
        "mechanism": {"agent": "idle_agent:idle", "duration": 6, "rules": rules},
        "record": {"plot": False},
    }
    (tmp_path / "idle.json").write_text(json.dumps(content))
    yield tmp_path / "idle.json"
    sys.modules.pop("idle_agent", None)


def read_kinds(run_dir):
    kinds = {}
    for event in read_events(run_dir):
        for agent in event["agents"]:
            kinds.setdefault(agent, []).append(event["kind"])
    return kinds


def disturb_agents(folder, runs, recorder):
    """Send the signals, and resume the paused agent once it is silent. Return the run's directory."""
    until(lambda: len(list(folder.glob("*.pid"))) == 4, recorder)
    (run_dir,) = runs.glob("idle*")
    pids = dict(file.stem.split(".") for file in folder.glob("*.pid"))
    try:
        for name, number in SIGNALS.items():
            os.kill(int(pids[name]), number)
        until(lambda: "paused" in read_kinds(run_dir), recorder)
    finally:
        os.kill(int(pids["paused"]), signal.SIGCONT)
    return run_dir


@pytest.mark.mosquitto
def test_a_recorder_logs_each_absence_and_judges_a_stop_like_a_kill(scenario, tmp_path):
    project = write_project(load_scenario(scenario), ComposeOptions(tmp_path / "out"))
    with Deployment(project) as deployment:
        deployment.all_up()
        run_dir = disturb_agents(tmp_path, project.out / "runs", deployment.processes["recorder"])
        assert deployment.exit_code_from("recorder") == 0, deployment.err("recorder")
    assert read_kinds(run_dir) == EXPECTED
    assert json.loads((run_dir / "result.json").read_text())["died"].keys() == {"stopped", "killed"}


def test_a_runner_logs_each_absence(scenario, tmp_path):
    command = [sys.executable, "-m", "vicinal", "run", scenario]
    with subprocess.Popen(command, cwd=tmp_path) as runner:
        run_dir = disturb_agents(tmp_path, tmp_path / "runs", runner)
        assert runner.wait(WAIT) == 0
    assert read_kinds(run_dir) == EXPECTED | {"killed": ["down", "back"]}  # the runner restarts it
