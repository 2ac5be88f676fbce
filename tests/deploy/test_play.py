"""Test that play.sh prints one line and starts nothing if Docker or Compose is missing or too old."""

import shutil
import subprocess

import pytest

from vicinal._deploy.compose import project

# A mock docker command with configurable replies to the version queries.
DOCKER = """#!/bin/sh
case "$*" in
version) {engine} ;;
"compose version --short") {compose} ;;
*) echo "nobody was to ask for $*" >&2; exit 9 ;;
esac
"""
NO_ENGINE = "echo 'Cannot connect to the Docker daemon at unix:///nowhere.' >&2; exit 1"


@pytest.mark.parametrize(
    ("docker", "said"),
    [
        (None, "docker: not found; expected Docker with Compose 2.21 or newer"),
        ((NO_ENGINE, ""), "Cannot connect to the Docker daemon at unix:///nowhere."),
        (("", "exit 1"), "docker compose: not found; expected Docker with Compose 2.21 or newer"),
        (("", "echo v2.9.0"), "Docker Compose is 2.9.0; expected Docker with Compose 2.21 or newer"),
        (("", "echo 1.29.2"), "Docker Compose is 1.29.2; expected Docker with Compose 2.21 or newer"),
    ],
    ids=["no docker", "no engine", "no compose", "an old compose", "a very old compose"],
)
def test_missing_prerequisite_is_reported_in_one_line(tmp_path, docker, said):
    done = play_with_mock_docker(tmp_path, docker)
    assert (done.returncode, done.stdout, done.stderr) == (1, "", f"{said}\n")


@pytest.mark.parametrize("version", ["dev", "v2.21.0", "2.100.1", "2.29.1-desktop.1", "5.0.0", "10.1.0"])
def test_a_compose_that_is_not_known_to_be_too_old_is_used(tmp_path, version):
    done = play_with_mock_docker(tmp_path, ("", f"echo {version}"))
    assert done.stderr == "nobody was to ask for compose config --quiet\n"


def play_with_mock_docker(folder, docker):
    if docker is not None:
        (folder / "docker").write_text(DOCKER.format(engine=docker[0] or ":", compose=docker[1]))
        (folder / "docker").chmod(0o755)
    for program in ("dirname", "head"):
        (folder / program).symlink_to(shutil.which(program))
    return subprocess.run(
        ["/bin/sh", project._PLAY_SCRIPT], env={"PATH": str(folder)}, capture_output=True, text=True
    )
