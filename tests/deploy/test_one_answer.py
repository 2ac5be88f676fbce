"""Test that a program has the same values and counts in every mode, although a container starts late."""

import json

import pytest
import yaml

import vicinal
from tests.deploy import test_docker
from tests.deploy.dask.conftest import cluster as cluster
from tests.deploy.dask.conftest import url as url
from tests.deploy.deployment import Deployment
from tests.deploy.test_docker import engine as engine
from vicinal._cli.entry_point import main
from vicinal._deploy.compose.project import ComposeOptions, write_project
from vicinal.topologies import load_scenario

MODULE = """
import asyncio

from vicinal import Say


def in_rounds(config):
    known = {config.agent}
    for _ in range(2):
        heard = yield Say(sorted(known))
        known.update(*heard.messages.values())
    return sorted(known)


async def flood(node):
    known = {node.id}
    node.broadcast(node.id)
    for _ in range(2 * 5):  # each neighbour passes on each node once
        message = await node.receive()
        if message.body not in known:
            known.add(message.body)
            node.broadcast(message.body)
    return sorted(known)


async def greet(node):
    node.broadcast("hello")
    heard, _ = await asyncio.wait([asyncio.create_task(node.receive())], timeout=1)
    return bool(heard)


def read(config):
    with open("data/number.txt") as file:
        heard = yield Say(int(file.read()))
    return sum(heard.messages.values())
"""
NODES = [0, 1, 2, 3, 4]
# The ring has ten links. Each carries a message in each of two rounds, or one for each of the five nodes.
MESSAGES = {"in_rounds": 20, "flood": 50}
LATE_SECONDS = 10

pytestmark = [pytest.mark.broker, pytest.mark.processes, pytest.mark.extended("starts real processes")]


def write_scenario(folder, function, **sections):
    (folder / "ring_programs.py").write_text(MODULE)
    duration = {"duration": LATE_SECONDS / 2} if function == "flood" else {}
    scenario = {
        "topology": {"edges": [(i, (i + 1) % len(NODES)) for i in NODES]},
        "mechanism": {"agent": f"ring_programs:{function}", **duration},
        "record": {"plot": False},
    }
    (folder / "ring.json").write_text(json.dumps(scenario | sections))
    return folder / "ring.json"


def generate(scenario, delay=0):
    """Write a project whose last agent begins its command ``delay`` seconds late."""
    project = write_project(load_scenario(scenario), ComposeOptions(scenario.parent / "project"))
    document = yaml.safe_load((project.out / "compose.yaml").read_text())
    last = document["services"][project.plan.seats[-1].service]
    wait = (
        f"import os, sys, time; time.sleep({delay}); os.execl(sys.executable, sys.executable, *sys.argv[2:])"
    )
    last["command"] = ["python", "-c", wait, *last["command"]]
    (project.out / "compose.yaml").write_text(yaml.safe_dump(document))
    return project


def run_without_docker(project):
    with Deployment(project) as deployment:
        deployment.all_up()
        assert deployment.exit_code_from("recorder") == 0, deployment.err("recorder")
    return vicinal.open_run(project.out / "runs")


@pytest.mark.mosquitto
@pytest.mark.timeout(test_docker.WAIT)
@pytest.mark.parametrize("function", MESSAGES)
def test_every_mode_has_the_same_values_and_counts(mosquitto, url, tmp_path, function):
    scenario = write_scenario(tmp_path, function)
    assert main(["run", str(scenario), "--workers", url, "--out", str(tmp_path / "dask")]) == 0
    results = {
        "simulation": vicinal.run(scenario, virtual=True),
        "processes": vicinal.run(scenario),
        "Dask": vicinal.open_run(tmp_path / "dask"),
        "project": run_without_docker(generate(scenario, LATE_SECONDS)),
    }
    answers = {mode: (result.values, result.messages) for mode, result in results.items()}
    assert answers == dict.fromkeys(results, (dict.fromkeys(NODES, NODES), MESSAGES[function]))


@pytest.mark.docker
@pytest.mark.timeout(2 * test_docker.WAIT)
@pytest.mark.parametrize("function", MESSAGES)
def test_a_docker_engine_has_them_too(engine, tmp_path, function):
    project = generate(write_scenario(tmp_path, function), LATE_SECONDS)
    test_docker.assert_project_succeeds(project)
    result = vicinal.open_run(project.out / "runs")
    assert (result.values, result.messages) == (dict.fromkeys(NODES, NODES), MESSAGES[function])


@pytest.mark.mosquitto
def test_the_result_names_an_agent_that_came_after_the_wait(mosquitto, tmp_path, monkeypatch):
    monkeypatch.setattr("vicinal._deploy.compose.plan.START_WAIT_SECONDS", 0.0)
    scenario = write_scenario(tmp_path, "flood", topology={"edges": [(0, 1)]})
    notices = run_without_docker(generate(scenario, LATE_SECONDS)).notices
    assert [notice.split()[:3] for notice in notices if notice.name == "faults"] == [
        ["agent", "1", "connected"]
    ]


@pytest.mark.mosquitto
def test_faults_do_not_hold_up_the_start_and_count_from_it(mosquitto, tmp_path):
    faults = {"event": [{"kind": "cut", "at": 0, "links": [(0, 1)], "lasts": 3}]}
    scenario = write_scenario(tmp_path, "flood", topology={"edges": [(0, 1), (1, 2)]}, faults=faults)
    # Nothing leaves agent 0, so the other three links each carry the nodes 1 and 2.
    assert run_without_docker(generate(scenario)).messages == 6


@pytest.mark.mosquitto
@pytest.mark.parametrize("fault", [{"kind": "crash", "down": 3}, {"kind": "pause", "lasts": 3}])
def test_a_fault_at_second_0_stops_its_agent_and_no_other(mosquitto, tmp_path, fault):
    sections = {"faults": {"event": [{"at": 0, "agents": [0], **fault}]}, "recovery": {"restart": True}}
    scenario = write_scenario(tmp_path, "greet", topology={"edges": [(0, 1)]}, **sections)
    # The greeting of agent 1 waits for a paused agent, and is lost to a crashed one.
    assert run_without_docker(generate(scenario)).values == {0: fault["kind"] == "pause", 1: False}


@pytest.mark.mosquitto
@pytest.mark.parametrize(
    ("sections", "notice"),
    [
        ({}, "the others began without agent 1, which never connected"),
        ({"faults": {"loss": 0.1}}, "nobody began, because agent 1 never connected"),
    ],
)
def test_a_container_that_never_comes_is_named(mosquitto, tmp_path, monkeypatch, sections, notice):
    monkeypatch.setattr("vicinal._deploy.compose.plan.START_WAIT_SECONDS", 0.0)
    project = generate(write_scenario(tmp_path, "greet", topology={"edges": [(0, 1)]}, **sections))
    with Deployment(project) as deployment:
        services = deployment.document["services"]
        del services[project.plan.seats[-1].service]
        services["recorder"]["command"] += ["--patience", str(LATE_SECONDS)]
        deployment.all_up()
        assert deployment.exit_code_from("recorder") == 1
        assert notice in deployment.err("recorder")


@pytest.mark.mosquitto
def test_an_included_file_opens_by_its_relative_path(mosquitto, tmp_path):
    (tmp_path / "data").mkdir()
    (tmp_path / "data/number.txt").write_text("4")
    scenario = write_scenario(tmp_path, "read", topology={"edges": [(0, 1)]}, include=["data/number.txt"])
    assert run_without_docker(generate(scenario)).values == {0: 4, 1: 4}


def test_a_dollar_in_the_name_of_an_included_file_is_no_variable(tmp_path):
    (tmp_path / "price_$USD.csv").write_text("4")
    scenario = write_scenario(tmp_path, "read", topology={"edges": [(0, 1)]}, include=["price_$USD.csv"])
    text = (generate(scenario).out / "compose.yaml").read_text()
    assert "./secrets/price_$$USD.csv" in text
    assert "/run/secrets/price_$$USD.csv" in text
    assert "_$USD" not in text
