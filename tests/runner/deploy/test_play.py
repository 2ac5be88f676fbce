"""Test that play.sh prints one line and starts nothing if Docker or Compose is missing or too old."""

from __future__ import annotations

import subprocess

import pytest

from vicinal.runner._deploy.compose import project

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
    if docker is not None:
        (tmp_path / "docker").write_text(DOCKER.format(engine=docker[0] or ":", compose=docker[1]))
        (tmp_path / "docker").chmod(0o755)
    (tmp_path / "dirname").symlink_to("/usr/bin/dirname")
    done = subprocess.run(
        ["/bin/sh", project._PLAY_SCRIPT], env={"PATH": str(tmp_path)}, capture_output=True, text=True
    )
    assert (done.returncode, done.stdout, done.stderr) == (1, "", f"{said}\n")
