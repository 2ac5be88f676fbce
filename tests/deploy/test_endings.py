"""Test that failed container runs name the cause and use the exit codes of `vicinal run`."""

import json
import re
import signal
import time

import pytest

from tests.deploy.conftest import TREE
from tests.deploy.deployment import WAIT, Deployment
from tests.deploy.someone import RecordingClient, address_of
from vicinal._cli import entry_point
from vicinal.broker import topics
from vicinal.node._driver import status
from vicinal.node._driver.status import DOWN
from vicinal.node._process import report_format

pytestmark = [pytest.mark.mosquitto, pytest.mark.broker, pytest.mark.processes]


@pytest.fixture
def broker(mosquitto, compose):
    """Yield a three-agent deployment in which only the broker is running."""
    overrides = ("topology.agents=3", "record.every=0", "recovery.restart=true")
    with Deployment(compose(*overrides)) as deployment:
        deployment.up("broker")
        deployment.healthy("broker")
        yield deployment


@pytest.fixture
def deployment(broker):
    """Return the three-agent deployment with the broker and the recorder running."""
    broker.up("recorder")
    broker.healthy("recorder")
    return broker


def until(condition):
    deadline = time.monotonic() + WAIT
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)


def read_all_client(deployment):
    """Return an MQTT client that may read all topics. It borrows the recorder's credentials, which are free
    because this run records no telemetry.
    """
    return RecordingClient(address_of(deployment, "recorder", "recorder"))


@pytest.mark.extended("starts real processes")
async def test_an_agent_that_cannot_go_on_ends_the_run(deployment):
    """Test that the run fails if one agent was given different mechanism rules than the others. The first
    process to notice the mismatch reports it.
    """
    file = deployment.folder("agent-a02") / "secrets" / "part.json"
    start = json.loads(file.read_text())
    start["agents"][0]["part"]["contract"]["capacities"] = [8.0]
    file.chmod(0o600)
    file.write_text(json.dumps(start))
    deployment.up("agent-a00")
    async with read_all_client(deployment) as reader:
        # Wait until a00 has published the hash of its rules before starting a02, whose rules differ.
        said = topics.status(deployment.project.run, "a00")
        await reader.transport.subscribe([said])
        await reader.until(lambda: said in reader.heard)
    deployment.up("agent-a01")
    deployment.up("agent-a02")
    assert deployment.processes["recorder"].wait(WAIT) == 1
    mismatch = r"a02 uses rules that differ|(a02: neighbour a00|a00: neighbour a02) uses different rules"
    assert re.search(mismatch, deployment.err("recorder").splitlines()[-1])
    (run_dir,) = (deployment.project.out / "runs").iterdir()
    assert re.search(mismatch, json.loads((run_dir / "failed.json").read_text())["error"])
    # Like the recorder, the agent with the different rules exits with code 1 and prints an error.
    failed = deployment.processes["agent-a02"]
    assert failed.wait(WAIT) == 1
    assert deployment.err("agent-a02").startswith("vicinal agent: agent a02: neighbour ")


@pytest.mark.extended("starts real processes")
async def test_a_killed_agent_is_named_when_docker_ends_the_others(deployment):
    agent = deployment.up("agent-a01")  # the agent waits, since its neighbours never start
    until(lambda: "as agent-a01" in deployment.err("broker"))
    async with read_all_client(deployment) as reader:
        will = topics.status(deployment.project.run, "a01")
        await reader.transport.subscribe([will])
        agent.kill()
        # Make sure that the recorder has been told of the agent's death, by waiting for the agent's MQTT last
        # will here. The recorder subscribed before this client, so the broker sends to it first.
        await reader.until(
            lambda: will in reader.heard and status.decode_status(reader.heard[will]).state == DOWN
        )
    recorder = deployment.processes["recorder"]
    recorder.send_signal(signal.SIGTERM)
    assert recorder.wait(WAIT) == 1
    said = deployment.err("recorder").splitlines()[-1]
    assert said == "vicinal: the connection of agent a01 was lost before it had a result"


@pytest.mark.extended("starts real processes")
async def test_agent_restarted_without_state_finds_the_others_still_running(deployment):
    topic = topics.report(deployment.project.run, "a01")

    def result():
        what, content = (
            report_format.decode_report(judge.heard[topic], "a01") if topic in judge.heard else ("", {})
        )
        return content if what == report_format.RESULT else None

    for k in range(3):
        deployment.up(f"agent-a0{k}")
    assert deployment.processes["recorder"].wait(WAIT) == 0
    async with RecordingClient(address_of(deployment, "recorder", "judge")) as judge:
        await judge.transport.subscribe([topic])
        await judge.until(result)
        first = result()
        deployment.processes["agent-a01"].kill()
        deployment.processes["agent-a01"].wait()
        deployment.up("agent-a01")
        await judge.until(lambda: result() and result()["incarnation"] > first["incarnation"], WAIT)
        second = result()
    assert second["epoch"] > first["epoch"]  # all agents restarted the computation
    assert second["result"] == first["result"]


@pytest.mark.extended("starts real processes")
def test_run_that_never_starts_times_out(broker, tmp_path, capsys):
    access, out = broker.folder("recorder") / "secrets" / "recorder.json", str(tmp_path / "run")
    asked = ["record", str(TREE), "--set=topology.agents=3", "--access", str(access), "--out", out]
    assert entry_point.main([*asked, "--quiet", "--patience", "0.1"]) == 1
    assert "no progress for 0.1 s: no agent has reported" in capsys.readouterr().err


@pytest.mark.extended("starts real processes")
def test_recorder_reports_a_missing_broker_or_wrong_config_file(compose, tmp_path, capsys):
    with Deployment(compose()) as deployment:
        access = deployment.folder("recorder") / "secrets" / "recorder.json"
        for file, said in (
            (access, f"mqtts://localhost:{deployment.ports[8883]}"),
            (tmp_path / "none.json", "none.json: No such file"),
            (TREE, "not JSON"),
            (access.with_name("scenario.json"), "expected the recorder.json that `vicinal compose` writes"),
        ):
            out = tmp_path / "run"
            asked = ["record", str(TREE), "--out", str(out), "--quiet", "--access", str(file)]
            assert entry_point.main(asked) == 2
            printed = capsys.readouterr().err
            assert said in printed
            assert printed.count("\n") == 1
            assert not out.exists()


@pytest.mark.extended("starts real processes")
def test_a_second_recorder_says_that_it_repeats_a_finished_run(mosquitto, compose):
    notice = "had finished before this recorder started"
    with Deployment(compose("topology.agents=3", "record.plot=false")) as deployment:
        deployment.all_up()
        assert deployment.processes["recorder"].wait(WAIT) == 0
        assert notice not in deployment.err("recorder")
        assert deployment.up("recorder").wait(WAIT) == 0
        assert notice in deployment.err("recorder")
