"""Test on a real Docker engine that play.sh leaves other Compose projects alone."""

import os
import subprocess
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest
import yaml

from tests.deploy.conftest import TREE
from tests.deploy.test_docker import MOUNTS, WAIT, docker, engine, mount_read_only, override  # noqa: F401
from vicinal import __version__
from vicinal._deploy.compose.project import ComposeOptions, write_project
from vicinal.topologies import load_scenario

pytestmark = [pytest.mark.docker, pytest.mark.timeout(2 * WAIT), pytest.mark.usefixtures("engine")]
IDLE = {"image": f"vicinal-agent:{__version__}", "command": ["sleep", "600"], "init": True}


@pytest.fixture
def name():
    """Yield an unused project name, and remove whatever has it afterwards."""
    name = f"vicinal-test-{uuid.uuid4().hex[:8]}"
    yield name
    docker("compose", "--project-name", name, "down", "--volumes")


def generate(out, *overrides):
    project = write_project(
        load_scenario(TREE, ["record.plot=false", *overrides]), ComposeOptions(out, hosts=1)
    )
    override(project)
    if mounts := os.environ.get(MOUNTS):
        mount_read_only(project, mounts.split(":"))


def write_users_file(folder, name, service):
    path = folder / "docker-compose.yml"
    services = {service: {**IDLE, "volumes": ["state:/data"]}}
    path.write_text(yaml.safe_dump({"name": name, "services": services, "volumes": {"state": {}}}))
    return path


def play(out, **variables):
    environment = os.environ | variables
    return subprocess.run(
        ["sh", out / "play.sh"], env=environment, capture_output=True, text=True, timeout=WAIT
    )


def list_resources(name):
    """Return the project's containers with their states, and its volumes."""
    of_project = ("--filter", f"label=com.docker.compose.project={name}")
    containers = docker("ps", "--all", "--format", "{{.ID}} {{.State}}", *of_project)
    return containers, docker("volume", "ls", "--quiet", *of_project)


@pytest.mark.parametrize("variable", ["COMPOSE_FILE", "COMPOSE_PROJECT_NAME"])
@pytest.mark.parametrize("in_file", [True, False], ids=[".env", "environment"])
def test_a_foreign_container_and_volume_survive(tmp_path, name, variable, in_file):
    users_file = write_users_file(tmp_path, name, "broker")
    value = users_file.name if variable == "COMPOSE_FILE" else name
    if in_file:
        (tmp_path / ".env").write_text(f"{variable}={value}\n")
    generate(tmp_path)
    for command in (["up", "--detach"], ["down"]):
        docker("compose", "--file", users_file, *command)
        containers, volumes = list_resources(name)
        assert volumes == f"{name}_state"
        assert ("running" in containers) == ("up" in command)
        done = play(tmp_path) if in_file else play(tmp_path, **{variable: value})
        assert list_resources(name) == (containers, volumes)
        assert done.returncode == 2, done.stderr
        assert variable in done.stderr


@pytest.mark.parametrize("running", [True, False])
def test_a_file_that_extends_the_project_keeps_its_volume_and_its_earlier_container(tmp_path, name, running):
    users_file = write_users_file(tmp_path, name, "database")
    if running:
        docker("compose", "--file", users_file, "up", "--detach")
    containers, _ = list_resources(name)
    generate(tmp_path)
    done = play(tmp_path, COMPOSE_FILE="compose.yaml:compose.override.yaml:docker-compose.yml")
    assert done.returncode == 0, done.stderr
    assert list_resources(name) == (containers, f"{name}_state")


def test_a_project_that_is_up_is_replaced_only_from_its_own_folder(tmp_path, name):
    for folder in ("one", "two"):
        generate(tmp_path / folder, f"name={name.removeprefix('vicinal-')}")
    docker("compose", "--project-directory", tmp_path / "one", "up", "--detach", "broker")
    before = list_resources(name)
    assert f"is running from {tmp_path / 'one'}" in play(tmp_path / "two").stderr
    assert "COMPOSE_FILE selects another" in play(tmp_path / "two", COMPOSE_FILE="../one/compose.yaml").stderr
    assert list_resources(name) == before
    assert play(tmp_path / "one").returncode == 0
    assert list_resources(name) == ("", "")


def test_of_two_scripts_that_start_together_one_refuses(tmp_path, name):
    folders = [tmp_path / "one", tmp_path / "two"]
    for folder in folders:
        generate(folder)
    with ThreadPoolExecutor() as pool:
        plays = list(pool.map(lambda folder: play(folder, COMPOSE_PROJECT_NAME=name), folders))
    assert sorted(done.returncode for done in plays) == [0, 2], [done.stderr for done in plays]


def test_containers_without_the_label_of_version_0_6_are_replaced(tmp_path, name):
    generate(tmp_path)
    path = tmp_path / "compose.yaml"
    current = path.read_text()
    assert "vicinal.run:" in current
    path.write_text(current.replace("vicinal.run:", "other:"))
    docker("compose", "--project-directory", tmp_path, "--project-name", name, "create")
    path.write_text(current)
    done = play(tmp_path, COMPOSE_PROJECT_NAME=name)
    assert done.returncode == 0, done.stderr
    assert list_resources(name) == ("", "")
