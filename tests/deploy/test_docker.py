"""Test the demo on a real Docker engine (`make test-docker`), with the images from `make images`."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import sysconfig
import time
import uuid
import venv
from math import inf
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from benchmarks.jobs import events
from tests.deploy.conftest import TREE
from tests.runner.launch import held
from vicinal import __version__, run
from vicinal._deploy.compose.project import ComposeOptions, write_project
from vicinal._results.record.journal import events as journal
from vicinal.topologies import load_scenario

# Seconds to wait for a Docker command or a run. This is ten times as long as it takes on a busy machine.
WAIT = 240.0
# Environment variable with colon-separated directories to mount into every container. See .ci/docker.
MOUNTS = "VICINAL_TESTS_MOUNTS"
# The round at which tests block an agent in order to inject a fault. By this round, all agents of the demo
# are running the mechanism.
IN_PLAY = 40

pytestmark = [pytest.mark.docker, pytest.mark.timeout(2 * WAIT)]


def docker(*words):
    done = subprocess.run(["docker", *words], capture_output=True, text=True, timeout=WAIT)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def until(condition, of):
    """Wait until ``condition`` holds, and fail if the process ``of`` exits first."""
    deadline = time.monotonic() + WAIT
    while not condition():
        assert of.poll() is None, "it has ended"
        assert time.monotonic() < deadline
        time.sleep(0.05)


def skip_unless_docker_succeeds(words, needed):
    done = subprocess.run(["docker", *words], capture_output=True, text=True, timeout=WAIT)
    if done.returncode:
        pytest.skip(f"needs {needed}: {done.stderr.strip().splitlines()[-1]}")


def skip_without_compose():
    """Skip the test unless Docker and Compose are available."""
    if shutil.which("docker") is None:
        pytest.skip("no docker on PATH")
    skip_unless_docker_succeeds(["version"], "a Docker engine")
    skip_unless_docker_succeeds(["compose", "version"], "docker compose")


@pytest.fixture(scope="module")
def engine():
    """Skip the test unless Docker, Compose and the vicinal images are available."""
    skip_without_compose()
    images = [f"vicinal-{kind}:{__version__}" for kind in ("agent", "recorder")]
    skip_unless_docker_succeeds(["image", "inspect", *images], "the images: make images")


class RunningProject:
    """A running instance of a project's start script, play.sh, under a unique Compose project name."""

    def __init__(self, project):
        self.out = project.out
        self.environment = {**os.environ, "COMPOSE_PROJECT_NAME": f"vicinal-test-{uuid.uuid4().hex[:8]}"}
        with (self.out / "said").open("w") as said, (self.out / "result").open("w") as result:
            self.process = subprocess.Popen(
                ["sh", self.out / "play.sh"],
                stdin=subprocess.DEVNULL,
                stdout=result,
                stderr=said,
                env=self.environment,
                # Emulate a terminal, where Ctrl-C reaches the whole process group. Reset SIGINT, because
                # tests started in the background of a shell inherit it as ignored.
                start_new_session=True,
                preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),
            )

    @property
    def said(self):
        return (self.out / "said").read_text()

    def stop(self):
        """Stop the script if it still runs, and wait until it has removed its containers."""
        if self.process.poll() is None:
            os.killpg(self.process.pid, signal.SIGTERM)
            self.process.wait(WAIT)

    def container(self, service):
        of = [f"label=com.docker.compose.{key}={value}" for key, value in self._labels(service).items()]
        return docker("ps", "--all", "--quiet", *(word for label in of for word in ("--filter", label)))

    def _labels(self, service):
        return {"project": self.environment["COMPOSE_PROJECT_NAME"], "service": service}

    def left(self):
        """List the project's remaining containers, networks and volumes."""
        mine = f"label=com.docker.compose.project={self.environment['COMPOSE_PROJECT_NAME']}"
        return [
            docker(*words, "--quiet", "--filter", mine)
            for words in (("ps", "--all"), ("network", "ls"), ("volume", "ls"))
        ]


def start_project(project):
    """Start the project, with the directories of ``MOUNTS`` in every container."""
    if mounts := os.environ.get(MOUNTS):
        mount_read_only(project, mounts.split(":"))
    return RunningProject(project)


def assert_project_succeeds(project):
    running = start_project(project)
    try:
        assert running.process.wait(WAIT) == 0, running.said
    finally:
        running.stop()


@pytest.fixture
def play(engine, tmp_path):
    """Yield a function that starts the tree-7 demo after applying ``change`` to the project."""
    played = []

    def started(change=lambda project: None, overrides=(), **options):
        project = write_project(
            load_scenario(TREE, ["record.plot=false", *overrides]),
            ComposeOptions(tmp_path / "tree", **options),
        )
        change(project)
        played.append(start_project(project))
        return played[-1]

    yield started
    for each in played:
        each.stop()


def override(project, **services):
    """Write compose.override.yaml with the given service settings."""
    (project.out / "compose.override.yaml").write_text(yaml.safe_dump({"services": services}))


def mount_read_only(project, folders):
    """Mount these local directories read-only into every container."""
    beside = project.out / "compose.override.yaml"
    changed = yaml.safe_load(beside.read_text())["services"] if beside.exists() else {}
    for service in yaml.safe_load((project.out / "compose.yaml").read_text())["services"]:
        volumes = changed.setdefault(service, {}).setdefault("volumes", [])
        volumes += [f"{folder}:{folder}:ro" for folder in folders]
    override(project, **changed)


def test_a_killed_agent_comes_back_and_the_result_is_the_same(play, tmp_path):
    gate = tmp_path / "gate"

    def hold(project):
        """Block agent a06 at a fixed round, so that the run cannot end before the test has killed a01."""
        gate.mkdir()
        shutil.copy(held.__file__, gate / "held.py")
        (gate / "round").write_text(str(IN_PLAY))
        part = project.out / "secrets" / "agent-a06.json"
        part.chmod(0o600)
        told = {**json.loads(part.read_text()), "protocol": "held:held", "import_path": ["/gate"]}
        part.write_text(json.dumps(told))
        mount = f"{gate}:/gate:ro"
        override(project, **{"agent-a06": {"environment": {held.GATE: "/gate/round"}, "volumes": [mount]}})

    played = play(hold)
    until(lambda: "\nrunning: 7 agents" in played.said, played.process)
    agent = played.container("agent-a01")
    # Kill every process in the container except init, which then exits as if it had been killed.
    subprocess.run(["docker", "exec", agent, "sh", "-c", "kill -KILL -1"], capture_output=True, timeout=WAIT)
    until(lambda: docker("inspect", "--format", "{{.RestartCount}}", agent) == "1", played.process)
    (gate / "round").write_text(str(inf))
    assert played.process.wait(WAIT) == 0, played.said

    (run_dir,) = (played.out / "runs").iterdir()
    found = json.loads((run_dir / "result.json").read_text())
    expected = run(TREE, virtual=True, plot=False, out=tmp_path / "virtual").as_dict()
    for key in ("allocation", "prices", "taxes", "play_rounds"):
        assert found[key] == json.loads(json.dumps(expected[key])), key
    assert found["restarts"] == 1
    # Standard output contains only the result, with the run directory's path outside the container.
    result = (played.out / "result").read_text()
    assert result.startswith("\ntree-7: outcome")
    assert result.splitlines()[-1] == f"record: {run_dir}"
    assert played.left() == ["", "", ""]


def test_a_broker_that_a_fault_kills_comes_back_and_the_result_is_the_same(play, tmp_path):
    kinds = (
        # Cutting this link keeps the run from finishing before the other faults have occurred.
        {"kind": "cut", "at": 0, "links": [["a03", "a01"]], "lasts": 6},
        {"kind": "broker-kill", "at": 2, "down": 1},
        {"kind": "crash", "at": 3.5, "agents": ["a01"]},
    )
    played = play(overrides=[events(*kinds)])
    assert played.process.wait(WAIT) == 0, played.said
    assert "the broker was killed and is restarting" in played.said
    (run_dir,) = (played.out / "runs").iterdir()
    found = json.loads((run_dir / "result.json").read_text())
    expected = run(TREE, virtual=True, plot=False, out=tmp_path / "virtual").as_dict()
    assert found["allocation"] == json.loads(json.dumps(expected["allocation"]))
    assert [event["kind"] for event in journal.read_events(run_dir) if not event["agents"]] == [
        *("cut", "broker-kill", "down", "back")
    ]


def test_a_project_runs_as_user_0_as_under_rootless_docker(play, tmp_path):
    is_rootless = "rootless" in docker("info", "--format", "{{.SecurityOptions}}")
    if not is_rootless and os.getuid() != 0:
        pytest.skip("needs root or a rootless engine")

    def own_files(project):
        """Give the files to the user whom the containers see as user 0."""
        for path in (project.out, *project.out.rglob("*")):
            os.chown(path, os.getuid(), os.getgid())

    (tmp_path / "tree").mkdir()
    (tmp_path / "tree" / ".env").write_text("VICINAL_USER=0:0\n")
    played = play(own_files)
    assert played.process.wait(WAIT) == 0, played.said
    (result,) = played.out.glob("runs/*/result.json")
    assert result.stat().st_uid == os.getuid()


@pytest.mark.parametrize("image", ["agent", "recorder"])
def test_an_image_has_the_bytecode_of_the_standard_library(engine, image):
    code = "import asyncio, os; print(os.path.exists(asyncio.__spec__.cached))"
    assert docker("run", "--rm", f"vicinal-{image}:{__version__}", "python", "-c", code) == "True"


def test_recorder_that_fails_at_startup_ends_the_run(play):
    words = ["vicinal", "record", "/run/secrets/scenario.json", "--access", "/run/secrets/none.json"]
    played = play(lambda project: override(project, recorder={"command": words}))
    assert played.process.wait(WAIT) == 2
    assert "the recorder has not started" in played.said
    assert "none.json: No such file" in played.said
    assert played.left() == ["", "", ""]


def test_ctrl_c_leaves_nothing_behind(play):
    played = play()
    until(lambda: "starting the agents" in played.said, played.process)
    os.killpg(played.process.pid, signal.SIGINT)
    assert played.process.wait(WAIT) == 130
    assert played.left() == ["", "", ""]


@pytest.mark.parametrize(("option", "service"), [("16M", "agent-a0"), ("recorder=16M", "recorder")])
def test_a_container_that_runs_out_of_memory_ends_the_run(play, option, service):
    def forbid_swap(project):
        services = ["recorder", *(seat.service for seat in project.plan.seats)]
        override(project, **{name: {"memswap_limit": "16M"} for name in services if name.startswith(service)})

    played = play(forbid_swap, memory=[option])
    assert played.process.wait(WAIT) == 1, played.said
    assert re.search(rf"{service}\d? ran out of memory at its limit of 16 MiB", played.said), played.said
    assert "no progress" not in played.said
    assert played.left() == ["", "", ""]


def test_an_agent_of_another_build_ends_the_run(play):
    def change_build(project):
        part = project.out / "secrets" / "agent-a03.json"
        part.chmod(0o600)
        part.write_text(json.dumps({**json.loads(part.read_text()), "build": "other"}))

    played = play(change_build)
    assert played.process.wait(WAIT) == 1
    assert "but build other wrote the configuration" in played.said
    assert "no progress" not in played.said


@pytest.mark.parametrize("name", ["tree-7", "transformer-8"])
def test_a_fresh_copy_of_the_demo_runs_twice_with_docker_alone(engine, tmp_path, name):
    scenario = TREE.parent.with_name(name) / TREE.name
    demo = shutil.copytree(
        scenario.parent, tmp_path / "demo", ignore=shutil.ignore_patterns(".env", "runs", "secrets")
    )
    owner = os.getuid() or 1234
    os.chown(demo, owner, -1)
    before = set(demo.iterdir())
    compose = [
        "compose",
        "--project-directory",
        demo,
        "--project-name",
        f"vicinal-test-{uuid.uuid4().hex[:8]}",
    ]
    try:
        for _ in range(2):
            said = docker(*compose, "up", "--no-color")
            assert not re.search(r"Traceback|never retrieved|Error", said), said
            # After the answer begins, only the recorder speaks.
            _, answer = said.split(f"{name}: outcome")
            assert set(re.findall(r"^(\S+) +\|", answer, re.MULTILINE)) == {"recorder-1"}, said
    finally:
        docker(*compose, "down", "--volumes")
    assert set(demo.iterdir()) - before == {demo / "runs"}
    expected = run(scenario, virtual=True, plot=False, out=tmp_path / "virtual").as_dict()
    results = list(demo.glob("runs/*/result.json"))
    assert [file.stat().st_uid for file in results] == [owner, owner]
    for file in results:
        found = json.loads(file.read_text())
        assert found["allocation"] == json.loads(json.dumps(expected["allocation"]))
        assert found["restarts"] == 0


ALGORITHM = """
import numpy as np
from sortedcontainers import SortedList

from vicinal.mechanisms import Say


def average(config):
    x = np.full(2_000_000, config.private, np.float32)
    for _ in range(3):
        heard = yield Say(x, kind="average")
        x = (x + sum(heard.messages.values())) / 2
    return [str(x.dtype), SortedList(x[:2].tolist())[0]]
"""
SCENARIO = """
topology.edges = [["a", "b"]]
environment.values = { a = 1.0, b = 2.0 }
mechanism = { agent = "algorithm:average", max_message_mib = 8 }
faults.loss = 0.3
"""


def install_from_wheel(folder):
    """Install a new wheel into an environment that borrows the dependencies, and return its command."""
    build = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", folder / "dist"]
    subprocess.run(build, cwd=Path(__file__).parents[2], check=True, timeout=WAIT)
    venv.create(folder / "venv")
    pip = [sys.executable, "-m", "pip", "--python", folder / "venv/bin/python", "install", "--no-deps"]
    subprocess.run([*pip, "--no-index", *(folder / "dist").iterdir()], check=True, timeout=WAIT)
    packages = sysconfig.get_path("purelib", vars={"base": folder / "venv"})
    Path(packages, "dependencies.pth").write_text(str(Path(yaml.__file__).parents[1]))
    return folder / "venv/bin/vicinal"


@pytest.mark.timeout(6 * WAIT)
def test_a_project_from_a_wheel_builds_its_images_with_the_user_s_packages(tmp_path):
    skip_without_compose()
    (tmp_path / "algorithm.py").write_text(ALGORITHM)
    (tmp_path / "pair.toml").write_text(SCENARIO)
    (tmp_path / "requirements.txt").write_text("sortedcontainers\n")
    prefix = f"vicinal-test-{uuid.uuid4().hex[:8]}"
    options = ["--out", "project", "--requirements", "requirements.txt", "--images", prefix]
    command = [install_from_wheel(tmp_path), "compose", "pair.toml", *options]
    subprocess.run(command, cwd=tmp_path, check=True, timeout=WAIT)
    played = RunningProject(SimpleNamespace(out=tmp_path / "project"))
    try:
        assert played.process.wait(4 * WAIT) == 0, played.said
    finally:
        played.stop()
        for image in docker("images", "--format", "{{.Repository}}:{{.Tag}}", f"{prefix}-*").split():
            docker("image", "rm", image)
    (run_dir,) = (played.out / "runs").iterdir()
    assert json.loads((run_dir / "result.json").read_text())["values"] == {i: ["float32", 1.5] for i in "ab"}


EDITED_PROTOCOL = """
from vicinal.mechanisms import Say


def scale(config):
    heard = yield Say(config.private)
    return {factor} * sum(heard.messages.values())
"""
EDITED_SCENARIO = """
topology.edges = [["a", "b"]]
environment.values = { a = 1.0, b = 2.0 }
mechanism = { agent = "edited:scale" }
recovery = { restart = true, durable = "round" }
record.plot = false
"""


@pytest.mark.usefixtures("engine")
@pytest.mark.timeout(4 * WAIT)
def test_up_starts_the_new_run_after_editing_and_generating_again(tmp_path):
    (tmp_path / "pair.toml").write_text(EDITED_SCENARIO)
    project = tmp_path / "project"
    compose = ["compose", "--project-directory", project, "-p", f"vicinal-test-{uuid.uuid4().hex[:8]}"]
    generate = [sys.executable, "-m", "vicinal", "compose", "pair.toml", "--out", project]
    try:
        for factor in (1, 10):
            (tmp_path / "edited.py").write_text(EDITED_PROTOCOL.format(factor=factor))
            subprocess.run(generate, cwd=tmp_path, check=True, timeout=WAIT)
            earlier = set((project / "runs").iterdir())
            docker(*compose, "up")
            (run_dir,) = set((project / "runs").iterdir()) - earlier
            result = json.loads((run_dir / "result.json").read_text())
            assert (result["values"], result["restarts"]) == ({"a": 2 * factor, "b": factor}, 0)
    finally:
        docker(*compose, "down", "--volumes")
