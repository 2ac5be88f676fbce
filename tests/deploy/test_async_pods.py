"""Test how long async agents wait for a pod, and that a replaced pod fails the run. No cluster is needed."""

import json
import sys

import pytest

import vicinal
from tests.deploy.test_watch import PROGRESS, RUN
from vicinal import RunFailed
from vicinal._deploy.compose.project import ComposeOptions, write_project
from vicinal._deploy.kubernetes.project import DeployOptions, write_deployment
from vicinal.broker import topics
from vicinal.node._driver.status import UP, AgentStatus
from vicinal.node._process import report_format
from vicinal.runner._launch.report_collector import ReportCollector
from vicinal.topologies import load_scenario

BEGAN = 1000.0


@pytest.fixture
def loaded(tmp_path):
    (tmp_path / "idle_pod.py").write_text("async def idle(node):\n    pass\n")
    mechanism = '{ agent = "idle_pod:idle", duration = 60 }'
    (tmp_path / "idle.toml").write_text(f'topology.edges = [["a", "b"]]\nmechanism = {mechanism}')
    yield load_scenario(tmp_path / "idle.toml")
    sys.modules.pop("idle_pod", None)


def test_agents_wait_longer_for_a_pod_than_for_a_container(loaded, tmp_path):
    pods = write_deployment(loaded, DeployOptions(tmp_path / "pods"), pytest.fail)
    containers = write_project(loaded, ComposeOptions(tmp_path / "containers"))
    parts = [json.loads((one.out / "secrets/agent-a.json").read_text()) for one in (pods, containers)]
    assert [part["start_wait"] for part in parts] == [900 + 2, 30 + 2]  # a second more for each process


def collect(loaded, starts, **added):
    """Let agent b state these starts of the run, and then report. Return the notices and what was dropped."""
    configs, notices = loaded.parts(RUN), []
    collector = ReportCollector(configs, lambda agent, progress: None, notices.append, lambda: None)
    for began in starts:
        collector.receive(
            topics.status(RUN, "b"), AgentStatus(UP, 0, 0, configs["b"].digest(), str(began)).pack()
        )
    for agent, more in (("a", {"incarnation": 1}), ("b", added)):
        collector.receive(topics.report(RUN, agent), report_format.encode_report("progress", PROGRESS | more))
    collector.require_kept_stores()
    return notices, collector.rejected


@pytest.mark.parametrize("starts", [[BEGAN], [BEGAN, BEGAN + 21]], ids=["the run goes on", "it starts over"])
def test_a_pod_that_is_replaced_during_the_run_fails_it(loaded, starts):
    with pytest.raises(RunFailed, match=r"^agent b .* recovery.on_state_loss"):  # a has only restarted
        collect(loaded, starts, replaced_at=BEGAN + 20)


def test_agents_that_may_rejoin_survive_a_replaced_pod(loaded, tmp_path):
    tolerant = load_scenario(tmp_path / "idle.toml", ['recovery.on_state_loss="rejoin"'])
    assert collect(tolerant, [BEGAN], replaced_at=BEGAN + 20) == ([], {})
    assert vicinal.run(tolerant, virtual=True, out=False).passed


def test_a_pod_that_is_replaced_before_the_run_has_lost_nothing(loaded):
    assert collect(loaded, [BEGAN], replaced_at=BEGAN - 1) == ([], {})


def test_times_that_are_no_numbers_are_dropped(loaded):
    assert collect(loaded, ["soon"], replaced_at="late") == ([], {"status": 1, "report": 1})
