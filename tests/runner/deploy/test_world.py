"""Test that the volt/var example equals a plain loop under Compose, also with kills, and in a lab."""

# ruff: noqa: F811  (the fixtures are imported)

import json

import pytest

from tests.runner.deploy import test_docker
from tests.runner.deploy.deployment import Deployment
from tests.runner.deploy.test_docker import engine as engine
from tests.runner.deploy.test_machines import deploy, lab, out, scenario, starts_processes  # noqa: F401
from tests.runner.world.test_volt_var import SCENARIO, SHORT, SHORT_SETTINGS, control_in_a_loop, crashes
from vicinal.runner._deploy.compose.project import ComposeOptions, write_project
from vicinal.runner._record.events import read_events
from vicinal.topologies import load_scenario


def write_project_with_kills(folder):
    overrides = SHORT | crashes(("middle", 1.5), ("world", 2.5))
    # The cut keeps the run from ending before the kills.
    overrides["faults.event"].append({"kind": "cut", "at": 0, "links": [["middle", "far"]], "lasts": 4})
    return write_project(load_scenario(SCENARIO, overrides), ComposeOptions(folder / "project"))


def assert_equal_to_the_loop_despite_kills(project):
    (run_dir,) = (project.out / "runs").iterdir()
    result = json.loads((run_dir / "result.json").read_text())
    assert (result["values"], result["world"]) == control_in_a_loop()
    restarted = [
        agent for event in read_events(run_dir) if event["kind"] == "back" for agent in event["agents"]
    ]
    assert sorted(restarted) == ["middle", "world"]


@pytest.mark.mosquitto
@pytest.mark.broker
@pytest.mark.processes
@pytest.mark.extended("starts real processes")
def test_the_services_of_a_compose_project_equal_the_loop(mosquitto, tmp_path):
    project = write_project_with_kills(tmp_path)
    with Deployment(project) as deployment:
        deployment.all_up()
        assert deployment.exit_code_from("recorder") == 0, deployment.err("recorder")
    assert_equal_to_the_loop_despite_kills(project)


@pytest.mark.docker
@pytest.mark.timeout(2 * test_docker.WAIT)
def test_a_run_under_compose_equals_the_loop(engine, tmp_path):
    project = write_project_with_kills(tmp_path)
    test_docker.assert_project_succeeds(project)
    assert_equal_to_the_loop_despite_kills(project)


@starts_processes
@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize("options", [(), ("--seeds", "0-1", "--hosts", "1")], ids=["one run", "series"])
def test_a_lab_equals_the_loop(lab, options):
    settings = [word for setting in SHORT_SETTINGS for word in ("--set", setting)]
    printed = lab(*settings, *options, source=SCENARIO).run()
    results = printed["runs"] if options else [printed]
    expected = [control_in_a_loop()] * (2 if options else 1)
    assert [(result["values"], result["world"]) for result in results] == expected
