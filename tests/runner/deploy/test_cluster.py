"""Test deployments on the temporary Kubernetes cluster that `make test-kubernetes` starts."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
import uuid
from pathlib import Path

import pytest
import yaml

from tests.docs.blocks import DOCS
from tests.runner.deploy.conftest import TREE
from tests.runner.deploy.test_docker import IN_PLAY, WAIT, RunningProject, until
from tests.runner.launch import held, late_crash
from vicinal._cli import entry_point
from vicinal.runner import run
from vicinal.runner._deploy.kubernetes.project import DeployOptions, write_deployment
from vicinal.topologies import load_scenario

pytestmark = [
    pytest.mark.kubernetes,
    pytest.mark.timeout(2 * WAIT),
    # Require the temporary test cluster, so that these tests never use the developer's own kubectl context.
    pytest.mark.skipif("VICINAL_CLUSTER" not in os.environ, reason="needs the cluster of docker/cluster.sh"),
]
WITH_CHART = pytest.mark.skipif(
    not os.environ.get("NATS_CHART"), reason="needs a copy of the chart: NATS_CHART"
)


def kubectl(namespace, *words):
    command = [
        "kubectl",
        "--kubeconfig",
        f"{os.environ['VICINAL_CLUSTER']}/kubeconfig",
        "-n",
        namespace,
        *words,
    ]
    done = subprocess.run(command, capture_output=True, text=True, timeout=WAIT)
    assert done.returncode == 0, done.stderr
    return done.stdout.split()


def left(namespace):
    return kubectl(namespace, "get", "all,secrets,pvc,networkpolicies", "-o", "name")


@pytest.fixture
def lab(tmp_path, monkeypatch):
    """Create a namespace, and make kubectl act as a user with only the rights that the test grants."""
    name = f"lab-{uuid.uuid4().hex[:8]}"
    kubectl(name, "create", "namespace", name)
    config = yaml.safe_load(Path(os.environ["KUBECONFIG"]).read_text())
    config["users"][0]["user"]["as"] = "user"
    (tmp_path / "kubeconfig").write_text(yaml.safe_dump(config))
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "kubeconfig"))
    yield name
    kubectl(name, "delete", "namespace", name, "--wait=false")


def allow(lab, role):
    kubectl(lab, "create", "rolebinding", role, "--clusterrole", role, "--user", "user")


@pytest.fixture
def play(tmp_path):
    played = []

    def started(change=lambda made: None, overrides=(), scenario=TREE, **wishes):
        image = os.environ["VICINAL_NATS_IMAGE" if wishes.get("nats") else "VICINAL_BROKER_IMAGE"]
        wished = DeployOptions(tmp_path / "a tree", broker_image=image, **wishes)
        made = write_deployment(
            load_scenario(scenario, ["record.plot=false", *overrides]), wished, pytest.fail
        )
        change(made)
        played.append(RunningProject(made))
        return played[-1]

    yield started
    for each in played:
        each.stop()


def hold(made):
    """Edit the deployment so that agent a06 blocks at round ``IN_PLAY``. The agent continues once the test
    writes a later round number to /tmp/round in its pod.
    """
    part, agents = made.out / "secrets" / "agent-a06.json", made.out / "agents.yaml"
    part.chmod(0o600)
    part.write_text(
        json.dumps({**json.loads(part.read_text()), "protocol": "held:held", "import_path": ["/tmp"]})
    )
    job = yaml.safe_load(agents.read_text())
    (agent,) = job["spec"]["template"]["spec"]["containers"]
    agent["env"] += [
        {"name": held.GATE, "value": "/tmp/round"},
        {"name": "HELD", "value": Path(held.__file__).read_text()},
    ]
    agent["command"][:0] = [
        "sh",
        "-c",
        f'printenv HELD >/tmp/held.py; echo {IN_PLAY} >/tmp/round; exec "$@"',
        "-",
    ]
    agents.write_text(yaml.safe_dump(job))


def wait_for_play(played):
    until(lambda: "running: 7 agents" in (played.out / "result").read_text(), played.process)


def signal_child(namespace, pod, name):
    """Send a signal to the child processes of PID 1 in a pod."""
    child = "$(grep -l '^PPid:.1$' /proc/*/status | cut -d/ -f3)"
    kubectl(namespace, "exec", pod, "--", "sh", "-c", f"kill -{name} {child}")


def refusal(played):
    assert played.process.wait(WAIT) == 2, played.said
    (line,) = [line for line in played.said.splitlines() if not line.startswith(("starting", "waiting"))]
    return line


@pytest.mark.parametrize("broker", ["broker", pytest.param("nats", marks=WITH_CHART)])
def test_pods_of_an_agent_and_of_the_broker_are_lost_and_the_result_is_the_same(play, tmp_path, broker):
    played, own = play(hold, nats=broker == "nats"), "vicinal-tree-7"
    wait_for_play(played)
    agents = kubectl(own, "get", "pods", "-l", "job-name=agents", "-o", "name")
    server = kubectl(own, "get", "pods", "-l", f"app.kubernetes.io/component={broker}", "-o", "name")[0]
    # Kill one agent process. Its pod restarts it.
    signal_child(own, agents[2], "KILL")
    # Pause the recorder, so that it reconnects to the replaced broker later than the agents.
    signal_child(own, "job/recorder", "STOP")
    kubectl(own, "delete", "--grace-period=1", agents[1], server)
    kubectl(own, "exec", agents[6], "--", "sh", "-c", "echo inf >/tmp/next; mv /tmp/next /tmp/round")
    until(lambda: "stopping: 7 agents" in (played.out / "result").read_text(), played.process)
    signal_child(own, "job/recorder", "CONT")
    assert played.process.wait(WAIT) == 0, played.said + (played.out / "result").read_text()

    (run_dir,) = (played.out / "runs").iterdir()
    found = json.loads((run_dir / "result.json").read_text())
    expected = run(TREE, virtual=True, plot=False, out=tmp_path / "virtual").as_dict()
    for key in ("allocation", "prices", "taxes", "play_rounds"):
        assert found[key] == json.loads(json.dumps(expected[key])), key
    assert found["restarts"] == 2
    assert entry_point.main(["check", str(run_dir)]) == 0
    assert f"namespace/{own}" not in kubectl(own, "get", "namespaces", "-o", "name")


def test_ctrl_c_keeps_the_record_and_what_others_have_in_the_namespace(play, lab):
    allow(lab, "edit")
    kubectl(lab, "create", "secret", "generic", "theirs")
    played = play(hold, namespace=lab)
    wait_for_play(played)
    os.killpg(played.process.pid, signal.SIGINT)
    assert played.process.wait(WAIT) == 130, played.said
    assert list(played.out.glob("runs/*/telemetry/*.parquet"))
    assert left(lab) == ["secret/theirs"]


def test_a_lost_pod_that_is_not_to_be_replaced_ends_the_run(play, lab):
    allow(lab, "edit")
    played = play(hold, ["recovery.restart=false"], namespace=lab)
    wait_for_play(played)
    kubectl(lab, "delete", "pods", "-l", "batch.kubernetes.io/job-completion-index=1")
    assert played.process.wait(WAIT) == 1
    assert "recovery.restart = true" in played.said


def test_missing_permissions_are_reported_before_anything_is_created(play, lab):
    allow(lab, "view")
    assert "does not let you create and delete namespaces" in refusal(play())
    assert "you may not create secrets, create configmaps" in refusal(play(namespace=lab))
    assert left(lab) == []


def test_somebody_elses_broker_is_left_alone(play, lab):
    allow(lab, "edit")
    kubectl(lab, "create", "service", "clusterip", "broker", "--tcp=1883")
    assert refusal(play(namespace=lab)).startswith("service/broker exists")
    assert left(lab) == ["service/broker"]


def test_unavailable_image_is_reported(play, lab):
    allow(lab, "edit")
    assert "cannot fetch 127.0.0.1:1/none-" in refusal(
        play(namespace=lab, hosts=1, images="127.0.0.1:1/none")
    )
    assert left(lab) == []


def test_a_quota_that_is_too_small_is_named(play, lab):
    allow(lab, "edit")
    kubectl(lab, "create", "quota", "few", "--hard=pods=4")
    assert "exceeded quota: few" in refusal(play(namespace=lab))
    assert left(lab) == []


def test_a_pod_that_fits_no_node_is_named(play, lab):
    allow(lab, "edit")
    played = play(namespace=lab, hosts=1, memory=["broker=4096G"])
    until(lambda: "--memory broker=SIZE" in played.said, played.process)
    assert re.search(r"pod broker-\S+ reserves 4Ti of memory and fits no node", played.said), played.said


@pytest.mark.parametrize(("option", "pod"), [("20M", "agents-0"), ("recorder=20M", "recorder")])
def test_a_pod_that_runs_out_of_memory_ends_the_run(play, lab, option, pod):
    allow(lab, "edit")
    played = play(namespace=lab, hosts=1, memory=[option])
    assert played.process.wait(WAIT) == 1, played.said
    assert re.search(rf"pod {pod}-\w+ ran out of memory at its limit of 20Mi", played.said), played.said


def test_convex_agents_solve_their_local_problems_in_pods(play):
    played = play(scenario="convex-street-3", overrides=["mechanism.prices=admm"])
    assert played.process.wait(WAIT) == 0, played.said + (played.out / "result").read_text()
    (run_dir,) = (played.out / "runs").iterdir()
    assert entry_point.main(["check", str(run_dir)]) == 0


def test_async_agents_run_in_pods(play, tmp_path):
    folder = shutil.copytree(DOCS / "examples" / "agents", tmp_path / "agents")
    scenario = folder / "counter.toml"
    scenario.write_text(scenario.read_text().partition("[faults]")[0])
    played = play(scenario=scenario, overrides=["mechanism.duration=20"])
    assert played.process.wait(WAIT) == 0, played.said + (played.out / "result").read_text()
    (run_dir,) = (played.out / "runs").iterdir()
    states = json.loads((run_dir / "result.json").read_text())["states"]
    assert [state["total"] for state in states.values()] == [50] * 5
    assert entry_point.main(["check", str(run_dir)]) == 0


def write_function_scenario(folder, edges):
    shutil.copy(late_crash.__file__, folder)
    mechanism = '{ name = "protocol", function = "late_crash:train" }'
    (folder / "own.toml").write_text(f"topology.edges = {json.dumps(edges)}\nmechanism = {mechanism}")
    return folder / "own.toml"


def assert_lockstep_values(played, scenario):
    """Wait for a deployment of a protocol function, compare it with lockstep, and return its result."""
    assert played.process.wait(2 * WAIT) == 0, played.said + (played.out / "result").read_text()
    (run_dir,) = (played.out / "runs").iterdir()
    found = json.loads((run_dir / "result.json").read_text())
    assert found["values"] == dict(run(scenario, lockstep=True, plot=False).values)
    return found


def test_a_protocol_function_runs_in_host_groups(play, tmp_path):
    scenario = write_function_scenario(tmp_path, [["a", "b"], ["b", "c"], ["c", "d"]])
    played = play(scenario=scenario, overrides=["broker.connections=group"], hosts=2)
    assert_lockstep_values(played, scenario)
    assert "party" in json.loads((played.out / "secrets" / "host-0.json").read_text())


@pytest.mark.timeout(4 * WAIT)
def test_a_replay_may_outlast_the_liveness_probe_and_the_stall_timeout(play, tmp_path):
    scenario = write_function_scenario(tmp_path, [["a", "b"]])
    recovery = 'recovery={ restart = true, durable = "snapshot" }'
    rules = 'mechanism.rules={ folder = "/tmp", step_seconds = 3.5 }'  # 40 steps take 140 s
    played = play(scenario=scenario, overrides=[recovery, rules])
    assert assert_lockstep_values(played, scenario)["seconds"] > 140  # only replayed steps take time
