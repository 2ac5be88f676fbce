"""Test deployments on the temporary Kubernetes cluster that `make test-kubernetes` starts."""

import json
import os
import re
import shutil
import signal
import subprocess
import uuid
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from tests.deploy.conftest import TREE
from tests.deploy.test_docker import IN_PLAY, WAIT, RunningProject, until
from tests.docs.blocks import DOCS
from tests.ports import choose_free_port
from tests.runner.launch import held, late_crash
from vicinal import run
from vicinal._cli import entry_point
from vicinal._deploy.kubernetes.project import DeployOptions, write_deployment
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
# Agents that go on until the test writes /tmp/end in their pod.
WAITING_AGENTS = """
import asyncio, pathlib, time
from vicinal import Say

END = pathlib.Path("/tmp/end")

def in_rounds(config):
    while not END.exists():
        time.sleep(0.1)
        yield Say(0)
    raise KeyError("no such column")

async def count_starts(node):
    node.store["starts"] = node.store.get("starts", 0) + 1
    await asyncio.sleep(0)
    pathlib.Path(f"/tmp/start-{node.store['starts']}").touch()
    while not END.exists():
        await asyncio.sleep(0.1)
    return node.store["starts"]
"""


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


def write(out, overrides=(), scenario=TREE, **wishes):
    image = os.environ["VICINAL_NATS_IMAGE" if wishes.get("nats") else "VICINAL_BROKER_IMAGE"]
    wished = DeployOptions(out, broker_image=image, **wishes)
    return write_deployment(load_scenario(scenario, ["record.plot=false", *overrides]), wished, pytest.fail)


@pytest.fixture
def play(tmp_path):
    """Return a function that starts play.sh in a new deployment, or in the one given as ``made``."""
    played = []

    def started(change=lambda made: None, overrides=(), made=None, **wishes):
        made = made or write(tmp_path / "a tree", overrides, **wishes)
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


def write_waiting_scenario(folder, mechanism):
    (folder / "waiting.py").write_text(WAITING_AGENTS)
    (folder / "waiting.toml").write_text(f'topology.edges = [["a", "b"]]\nmechanism = {{ {mechanism} }}')
    return folder / "waiting.toml"


def wait_for_play(played):
    until(lambda: "running: " in (played.out / "result").read_text(), played.process)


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
    kubectl(own, "delete", "--grace-period=1", agents[1], server)
    kubectl(own, "exec", agents[6], "--", "sh", "-c", "echo inf >/tmp/next; mv /tmp/next /tmp/round")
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


def test_ctrl_c_cleans_up_although_it_also_ends_the_reader_of_a_pipe(lab, tmp_path):
    allow(lab, "edit")
    scenario = write_waiting_scenario(tmp_path, 'agent = "waiting:in_rounds"')
    made = write(tmp_path / "out", scenario=scenario, namespace=lab, hosts=1)
    with subprocess.Popen(
        ["sh", made.out / "play.sh"],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        start_new_session=True,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),
    ) as script:
        assert any(line.startswith(b"running: ") for line in script.stdout)
        os.killpg(script.pid, signal.SIGINT)
        script.stdout.close()
        assert script.wait(WAIT) == 130
    assert list(made.out.glob("runs/*/meta.json"))
    assert left(lab) == []


def test_after_a_kill_only_the_same_folder_goes_on_with_the_run(play, lab, tmp_path):
    allow(lab, "edit")
    scenario = write_function_scenario(tmp_path, [["a", "b"]])
    own, other = (write(tmp_path / name, scenario=scenario, namespace=lab, hosts=1) for name in "ab")
    killed = play(made=own)
    until(lambda: "job.batch/recorder" in left(lab), killed.process)
    os.killpg(killed.process.pid, signal.SIGKILL)
    kubectl(lab, "wait", "--for=condition=Complete", f"--timeout={WAIT}s", "job/recorder")
    before = left(lab)
    line = refusal(play(made=other))
    assert f"for the run {own.run}" in line
    assert "delete its record" in line
    assert left(lab) == before
    played = play(made=own)
    assert_lockstep_values(played, scenario)
    assert "own: outcome" in (own.out / "result").read_text()
    assert left(lab) == []


@contextmanager
def connection(port):
    """Relay a port on loopback to the cluster. Leaving the block breaks all connections through it."""
    admin = f"{os.environ['VICINAL_CLUSTER']}/kubeconfig"
    command = ["kubectl", "--kubeconfig", admin, "proxy", f"--port={port}", "--reject-paths=^$"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as proxy:
        try:
            assert proxy.stdout.readline().startswith(b"Starting")
            yield
        finally:
            proxy.kill()


def test_an_error_is_printed_although_the_connection_was_broken_at_the_time(play, lab, tmp_path):
    port, config = choose_free_port(), tmp_path / "kubeconfig"
    settings = yaml.safe_load(config.read_text())
    settings["clusters"][0]["cluster"] = {"server": f"http://127.0.0.1:{port}"}
    settings["users"][0]["user"] = {}
    config.write_text(yaml.safe_dump(settings))
    scenario = write_waiting_scenario(tmp_path, 'agent = "waiting:in_rounds"')
    with connection(port):
        played = play(scenario=scenario, namespace=lab, hosts=1)
        wait_for_play(played)
    until(lambda: "waiting for the connection" in played.said, played.process)
    kubectl(lab, "exec", "job/agents", "--", "touch", "/tmp/end")
    kubectl(lab, "wait", "--for=condition=Failed", f"--timeout={WAIT}s", "job/recorder")
    with connection(port):
        assert played.process.wait(WAIT) == 1
    printed = (played.out / "result").read_text()
    assert "no such column" in printed
    progress = [line for line in printed.splitlines() if line.startswith("running: ")]
    assert len(progress) == len(set(progress))
    assert left(lab) == []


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


def limit_memory(lab, tmp_path, **limits):
    limit = {"type": "Container", **{side: {"memory": size} for side, size in limits.items()}}
    rule = {
        "apiVersion": "v1",
        "kind": "LimitRange",
        "metadata": {"name": "rule"},
        "spec": {"limits": [limit]},
    }
    (tmp_path / "rule.json").write_text(json.dumps(rule))
    kubectl(lab, "create", "--filename", tmp_path / "rule.json")


def test_the_option_that_a_refusal_names_meets_a_minimum_of_memory(play, lab, tmp_path):
    allow(lab, "edit")
    limit_memory(lab, tmp_path, min="250Mi")  # by default, only the agents have less
    scenario = write_function_scenario(tmp_path, [["a", "b"]])
    line = refusal(play(scenario=scenario, namespace=lab, hosts=1, memory=["200M"]))
    assert re.search("minimum memory usage .* --memory SIZE", line), line
    shutil.rmtree(tmp_path / "a tree")  # the recorder may have started, and left a run
    assert_lockstep_values(play(scenario=scenario, namespace=lab, hosts=1, memory=["250M"]), scenario)


def test_a_refused_broker_pod_is_reported_with_the_reason(play, lab, tmp_path):
    allow(lab, "edit")
    limit_memory(lab, tmp_path, max="2Gi")
    played = play(namespace=lab, hosts=1, memory=["broker=3G"])
    until(lambda: "--memory broker=SIZE" in played.said, played.process)
    assert "maximum memory usage per Container is 2Gi" in played.said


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


def delay_one_pod(made):
    """Let the second pod of agents start 45 s late. Under Compose, five agents would wait 35 s for it."""
    agents = made.out / "agents.yaml"
    job = yaml.safe_load(agents.read_text())
    (agent,) = job["spec"]["template"]["spec"]["containers"]
    agent["command"][:0] = ["sh", "-c", '[ "$SEAT" != 1 ] || sleep 45; exec "$@"', "-"]
    agents.write_text(yaml.safe_dump(job))


def test_async_agents_wait_for_a_late_pod(play, tmp_path):
    folder = shutil.copytree(DOCS / "examples" / "agents", tmp_path / "agents")
    scenario = folder / "counter.toml"
    scenario.write_text(scenario.read_text().partition("[faults]")[0])
    played = play(delay_one_pod, ["mechanism.duration=20"], scenario=scenario)
    assert played.process.wait(WAIT) == 0, played.said + (played.out / "result").read_text()
    (run_dir,) = (played.out / "runs").iterdir()
    found = json.loads((run_dir / "result.json").read_text())
    assert [state["total"] for state in found["states"].values()] == [50] * 5
    assert "[faults]" not in (played.out / "result").read_text()  # the notice on late agents
    assert entry_point.main(["check", str(run_dir)]) == 0


@pytest.mark.parametrize("may_rejoin", [False, True])
def test_a_replaced_pod_fails_the_run_unless_its_agents_may_rejoin(play, lab, tmp_path, may_rejoin):
    def find_running_pod(index):
        selector = f"batch.kubernetes.io/job-completion-index={index}"
        return kubectl(
            lab, "get", "pods", "-l", selector, "--field-selector=status.phase=Running", "-o", "name"
        )

    def wait_for_start(index, number):
        until(lambda: find_running_pod(index), played.process)
        (pod,) = find_running_pod(index)
        kubectl(lab, "exec", pod, "--", "sh", "-c", f"until [ -e /tmp/start-{number} ]; do sleep 0.1; done")
        return pod

    allow(lab, "edit")
    scenario = write_waiting_scenario(tmp_path, 'agent = "waiting:count_starts", duration = 600')
    overrides = ['recovery.on_state_loss="rejoin"'] if may_rejoin else []
    played = play(scenario=scenario, overrides=overrides, namespace=lab)
    signal_child(lab, wait_for_start(0, 1), "KILL")
    kubectl(lab, "delete", wait_for_start(1, 1))
    for pod in (wait_for_start(0, 2), wait_for_start(1, 1)):
        kubectl(lab, "exec", pod, "--", "touch", "/tmp/end")
    code = played.process.wait(WAIT)
    said = played.said + (played.out / "result").read_text()
    assert code == (0 if may_rejoin else 1), said
    if not may_rejoin:
        assert "agent b came back with an empty node.store" in said  # a has only restarted
        return
    (run_dir,) = (played.out / "runs").iterdir()
    found = json.loads((run_dir / "result.json").read_text())
    assert found["values"] == {"a": 2, "b": 1}  # both have started twice, but b has forgotten that
    assert entry_point.main(["check", str(run_dir)]) == 0


def write_function_scenario(folder, edges):
    shutil.copy(late_crash.__file__, folder)
    mechanism = '{ agent = "late_crash:train" }'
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
