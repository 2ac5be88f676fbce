"""Test that the volt/var example has the same bits under Compose, also with kills or links, and in a lab."""

# ruff: noqa: F811  (the fixtures are imported)

import json

import pytest

import vicinal
from tests.deploy import test_docker
from tests.deploy.deployment import Deployment
from tests.deploy.test_docker import engine as engine
from tests.deploy.test_machines import deploy, lab, out, scenario, starts_processes  # noqa: F401
from tests.runner.world.test_volt_var import SCENARIO, SHORT, SHORT_SETTINGS, control_in_a_loop, crashes
from vicinal._deploy.compose.project import ComposeOptions, write_project
from vicinal._results.record.journal.events import read_events
from vicinal.topologies import load_scenario

ROUGH_LINKS = {"mechanism.links": {"loss": 0.3, "delay": [0, 2], "up": 0.8}}


def write_project_with_kills(folder, settings=SHORT):
    overrides = settings | crashes(("middle", 1.5), ("world", 2.5))
    # The cut keeps the run from ending before the kills.
    overrides["faults.event"].append({"kind": "cut", "at": 0, "links": [["middle", "far"]], "lasts": 4})
    return write_project(load_scenario(SCENARIO, overrides), ComposeOptions(folder / "project"))


def control_over_rough_links():
    """Return the result of lockstep, which ``test_late_links`` holds against a loop."""
    result = vicinal.run(SCENARIO, overrides=SHORT | ROUGH_LINKS, lockstep=True)
    assert result.values != control_in_a_loop()[0]
    return result.values, result.world


def assert_result_despite_kills(project, expected):
    (run_dir,) = (project.out / "runs").iterdir()
    result = json.loads((run_dir / "result.json").read_text())
    assert (result["values"], result["world"]) == expected
    restarted = [
        agent for event in read_events(run_dir) if event["kind"] == "back" for agent in event["agents"]
    ]
    assert sorted(restarted) == ["middle", "world"]


@pytest.mark.mosquitto
@pytest.mark.broker
@pytest.mark.processes
@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize(
    ("links", "control"),
    [({}, control_in_a_loop), (ROUGH_LINKS, control_over_rough_links)],
    ids=["perfect", "rough"],
)
def test_the_services_of_a_compose_project_give_the_same_bits(mosquitto, tmp_path, links, control):
    project = write_project_with_kills(tmp_path, SHORT | links)
    with Deployment(project) as deployment:
        deployment.all_up()
        assert deployment.exit_code_from("recorder") == 0, deployment.err("recorder")
    assert_result_despite_kills(project, control())


@pytest.mark.docker
@pytest.mark.timeout(2 * test_docker.WAIT)
def test_a_run_under_compose_equals_the_loop(engine, tmp_path):
    project = write_project_with_kills(tmp_path)
    test_docker.assert_project_succeeds(project)
    assert_result_despite_kills(project, control_in_a_loop())


@pytest.mark.docker
@pytest.mark.timeout(2 * test_docker.WAIT)
def test_a_run_with_links_under_compose_equals_lockstep(engine, tmp_path):
    project = write_project_with_kills(tmp_path, SHORT | ROUGH_LINKS)
    test_docker.assert_project_succeeds(project)
    assert_result_despite_kills(project, control_over_rough_links())


@starts_processes
@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize("options", [(), ("--seeds", "0-1", "--hosts", "1")], ids=["one run", "series"])
def test_a_lab_equals_the_loop(lab, options):
    settings = [word for setting in SHORT_SETTINGS for word in ("--set", setting)]
    printed = lab(*settings, *options, source=SCENARIO).run()
    results = printed["runs"] if options else [printed]
    expected = [control_in_a_loop()] * (2 if options else 1)
    assert [(result["values"], result["world"]) for result in results] == expected
