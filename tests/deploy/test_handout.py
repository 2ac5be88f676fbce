"""Test the manual's self-contained project on a Docker engine, from a git clone."""

import json
import re
import subprocess
import time
import urllib.request
import uuid
from contextlib import suppress
from types import SimpleNamespace

import pytest

import vicinal
from tests.deploy.test_docker import WAIT, RunningProject, docker
from tests.deploy.test_docker import engine as engine
from tests.docs.blocks import DOCS
from tests.show.page.conftest import locate
from vicinal._cli.entry_point import main

pytestmark = [pytest.mark.docker, pytest.mark.timeout(3 * WAIT)]


@pytest.fixture
def clone(engine, tmp_path):
    course = tmp_path / "course"
    course.mkdir()
    manual = (DOCS / "operation/docker.md").read_text()
    for name, text in re.findall(r'title="course/(.*?)"\n(.*?)```', manual, re.DOTALL):
        (course / name).write_text(text)
    options = ["--out", str(course), "--self-contained", "--page", "--reader"]
    assert main(["compose", str(course / "largest.toml"), *options]) == 0
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.org"]
    for command in ("init", "add .", "commit -m demo", "clone . ../clone"):
        subprocess.run([*git, *command.split()], cwd=course, check=True)
    return tmp_path / "clone"


def edit_function(clone):
    module = clone / "largest.py"
    module.write_text(
        module.read_text().replace("return best", "print('found', best)\n    return best[::-1]")
    )


def wait_until_page_shows(url, run):
    deadline = time.monotonic() + WAIT
    while time.monotonic() < deadline:
        with suppress(OSError), urllib.request.urlopen(locate(url, "run"), timeout=WAIT) as answer:
            if json.load(answer)["run"] == run:
                return
        time.sleep(0.2)
    pytest.fail(f"the page does not show {run}")


def test_each_up_runs_the_latest_edit_and_the_page_follows(clone):
    compose = ["compose", "--project-directory", clone, "-p", f"vicinal-test-{uuid.uuid4().hex[:8]}"]
    addresses = []
    try:
        for value in ((8, 2), (2, 8)):
            addresses += re.findall(r"http://127\.0\.0\.1:8230/\?token=\w+", docker(*compose, "up"))
            result = vicinal.open_run(clone / "runs")
            assert result.values == dict.fromkeys(range(3), value)
            wait_until_page_shows(addresses[0], result.run)
            edit_function(clone)
        assert addresses == [addresses[0]] * 2
    finally:
        docker(*compose, "down", "--volumes")


def test_the_script_shows_prints_and_returns_the_code_of_a_failed_check(clone):
    edit_function(clone)
    played = RunningProject(SimpleNamespace(out=clone))
    try:
        assert played.process.wait(WAIT) == 1, played.said
    finally:
        played.stop()
    assert "the run failed its checks" in played.said
    assert played.said.count("found (8, 2)") == 3
    assert played.left() == ["", "", ""]
