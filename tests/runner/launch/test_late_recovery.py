"""Test that a replay which takes twice the stall timeout is survived, wherever the agents run."""

import asyncio
import json
import shutil
import time

import pytest

import vicinal
from tests.deploy.conftest import mosquitto  # noqa: F401  # a fixture
from tests.deploy.dask.conftest import cluster, url  # noqa: F401  # fixtures
from tests.deploy.deployment import Deployment
from tests.runner.launch import late_crash
from vicinal._cli.entry_point import main
from vicinal._deploy import observe
from vicinal._deploy.compose.project import ComposeOptions, write_project
from vicinal.runner._launch import broker_run
from vicinal.runner._launch.stall_timer import StallTimer
from vicinal.topologies import load_scenario

pytestmark = [pytest.mark.broker, pytest.mark.processes, pytest.mark.extended("a replay takes seconds")]

SCALED_TIMEOUT = 4.0
SCENARIO = """
topology.edges = [["a", "b"]]
mechanism = { agent = "late_crash:train" }
recovery = { restart = true, durable = "snapshot" }
record.plot = false
"""


@pytest.fixture(autouse=True)
def scaled_timeout(tmp_path, monkeypatch):
    """Shorten the stall timeout once the replay has begun. Before that, processes may start slowly."""

    class ScaledTimer(StallTimer):
        scaled_at = 0.0

        def has_expired(self, moved):
            if not self.scaled_at and (tmp_path / "replaying").exists():
                self.scaled_at = time.monotonic()
                self.seconds = SCALED_TIMEOUT
            return super().has_expired(max(moved, self.scaled_at))

    monkeypatch.setattr(broker_run, "StallTimer", ScaledTimer)
    monkeypatch.setattr(observe, "StallTimer", ScaledTimer)


@pytest.fixture
def scenario(tmp_path):
    shutil.copy(late_crash.__file__, tmp_path)
    (tmp_path / "late.toml").write_text(SCENARIO)
    return tmp_path / "late.toml"


@pytest.fixture
def crash(tmp_path):
    return f"mechanism.rules.folder={json.dumps(str(tmp_path))}"


@pytest.fixture
def undisturbed(scenario):
    return dict(vicinal.run(scenario, lockstep=True).values)


def run_as_compose_project(scenario, overrides, warn=print):
    """Run the project's services as local processes, and restart b as Docker would. Return the result, and
    the times at which b touched the file of its health check.
    """
    loaded = load_scenario(scenario, overrides)
    touched_at = set()
    with Deployment(write_project(loaded, ComposeOptions(scenario.parent / "project"))) as deployment:
        alive = deployment.folder("agent-b") / "tmp" / "alive"

        async def supervise(run_dir):
            deployment.up("agent-a")
            await asyncio.to_thread(deployment.up("agent-b").wait)
            deployment.up("agent-b")
            while True:
                touched_at.add(alive.stat().st_mtime)
                await asyncio.sleep(0.1)

        deployment.up("broker")
        deployment.healthy("broker")
        access = observe.RecorderAccess.read(deployment.folder("recorder") / "secrets" / "recorder.json")
        options = observe.ObserveOptions(scenario.parent / "run", warn=warn, beside=supervise)
        try:
            return asyncio.run(observe.record_external_run(loaded, access, options)), touched_at
        finally:
            deployment.processes["agent-b"].kill()  # a stuck replay ignores SIGTERM


def test_local_processes_survive_a_long_replay(scenario, crash, undisturbed):
    reports = []
    result = vicinal.run(scenario, overrides=[crash], watch=lambda agent, report: reports.append(report))
    assert dict(result.values) == undisturbed
    assert result.restarts == 1
    assert len({report["replay"] for report in reports if "replay" in report}) > 10
    assert not any("grace" in notice for notice in result.notices)


def test_dask_workers_survive_a_long_replay(scenario, crash, undisturbed, url, capsys):  # noqa: F811
    assert main(["run", str(scenario), "--set", crash, "--workers", url, "--hosts", "2", "--json"]) == 0
    assert dict(vicinal.open_run(json.loads(capsys.readouterr().out)["run_dir"]).values) == undisturbed
    assert (scenario.parent / "replaying").exists()


@pytest.mark.usefixtures("mosquitto")
def test_containers_survive_a_long_replay_and_stay_healthy(scenario, crash, undisturbed):
    result, touched_at = run_as_compose_project(scenario, [crash])
    assert dict(result.values) == undisturbed
    began = (scenario.parent / "replaying").stat().st_mtime
    assert sum(began < at < began + 2 * SCALED_TIMEOUT for at in touched_at) > 2


def test_a_stuck_replay_times_out_in_local_processes(scenario, crash):
    with pytest.raises(vicinal.RunFailed, match="the process of agent b is stuck in the replay"):
        vicinal.run(scenario, overrides=[crash, "mechanism.rules.stuck_in=3"])


@pytest.mark.usefixtures("mosquitto")
def test_a_stuck_replay_times_out_in_containers(scenario, crash):
    with pytest.raises(vicinal.RunFailed, match="the process of agent b is stuck in the replay"):
        run_as_compose_project(scenario, [crash, "mechanism.rules.stuck_in=3"])


@pytest.mark.parametrize("in_containers", [False, True])
def test_a_replay_that_outlasts_the_grace_is_named(
    scenario, crash, undisturbed, in_containers, request, monkeypatch
):
    overrides = [crash, "recovery.on_down=continue", "recovery.grace=1"]
    notices = []
    if in_containers:
        request.getfixturevalue("mosquitto")
        monkeypatch.setattr(observe, "StallTimer", StallTimer)  # containers report only every 3 s
        result, _ = run_as_compose_project(scenario, overrides, notices.append)
    else:
        result = vicinal.run(scenario, overrides=overrides, warn=notices.append)
    outlasted = "agent b: the replay after its restart has outlasted recovery.grace = 1,"
    assert sum(notice.startswith(outlasted) for notice in notices) == 1
    assert dict(result.values) == undisturbed  # both have started again
