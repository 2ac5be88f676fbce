"""Kept arrays in generated projects, and in the reports that pass through their brokers."""

import json
import re
from dataclasses import replace

import numpy as np
import pytest
import yaml

import vicinal
from tests.deploy.deployment import Deployment
from tests.runner.arrays.problems import assert_answer, pair_problem, write_scenario
from vicinal._cli.entry_point import main
from vicinal._deploy.compose import project
from vicinal._deploy.compose.memory_limits import compute_memory_limits
from vicinal.node._arrays.array_file import ArrayFile, ArrayFileError
from vicinal.node._arrays.references import list_files
from vicinal.node._arrays.returned import attach_arrays, detach_arrays
from vicinal.node._process import report_format
from vicinal.topologies import load_scenario


def files_of(problem, agent):
    return {
        str(ArrayFile.in_memory(x)) for x in (problem["private"][agent]["rows"], problem["rules"]["offset"])
    }


def test_a_container_mounts_only_the_arrays_of_its_agent_and_the_rules(tmp_path):
    problem = pair_problem(4)
    np.save("answer.npy", np.ones(4))
    expected = '--set=mechanism.expected={array_file="answer.npy"}'
    assert main(["compose", str(write_scenario(tmp_path, problem)), expected, "--out", "project"]) == 0
    services = yaml.safe_load((tmp_path / "project" / "compose.yaml").read_text())["services"]

    def mounted(service):
        targets = [mount["target"] for mount in services[service]["secrets"] if isinstance(mount, dict)]
        return {target.removeprefix("/run/secrets/") for target in targets if target.endswith(".npy")}

    assert [mounted("agent-a"), mounted("agent-b")] == [files_of(problem, "a"), files_of(problem, "b")]
    assert (len(mounted("recorder")), mounted("broker")) == (4, set())


def test_the_memory_limit_counts_the_arrays(tmp_path):
    small, large = (
        compute_memory_limits(load_scenario(write_scenario(tmp_path, pair_problem(size))), ["a", "b"])
        for size in (4, 2**20)
    )
    assert large.agent - small.agent >= 8
    assert large.recorder - small.recorder >= 12


@pytest.mark.extended("starts a broker, a recorder and two agents; the core has such a run on Dask")
@pytest.mark.mosquitto
@pytest.mark.broker
@pytest.mark.processes
@pytest.mark.parametrize("attached", [False, True], ids=["mounted", "attached as on Kubernetes"])
def test_the_services_of_a_project_return_arrays(attached, tmp_path, monkeypatch):
    problem = pair_problem(4 if attached else 2_000_000)  # above the default limit of a packet
    plan = project.plan_deployment
    monkeypatch.setattr(
        project,
        "plan_deployment",
        lambda *args, **kwargs: replace(plan(*args, **kwargs), attaches_arrays=attached),
    )
    loaded = load_scenario(write_scenario(tmp_path, problem))
    with Deployment(project.write_project(loaded, project.ComposeOptions(tmp_path / "project"))) as services:
        services.all_up()
        assert services.exit_code_from("recorder") == 0, services.err("recorder")
    assert_answer(vicinal.open_run("project/runs").values, problem)


def test_kubernetes_takes_only_arrays_that_fit_a_secret(tmp_path, capsys):
    assert (
        main(["deploy", "kubernetes", str(write_scenario(tmp_path, pair_problem())), "--out", "project"]) == 2
    )
    assert "3,600,000 bytes of arrays" in capsys.readouterr().err
    assert not (tmp_path / "project").exists()
    problem = pair_problem(4)
    assert main(["deploy", "kubernetes", str(write_scenario(tmp_path, problem)), "--out", "project"]) == 0
    start = json.loads((tmp_path / "project" / "secrets" / "agent-a.json").read_text())
    assert set(list_files(detach_arrays(start))) == files_of(problem, "a")


def attach_bytes(size):
    return attach_arrays({"value": {"array_file": ArrayFile.in_memory(np.zeros(size, np.uint8))}})


@pytest.mark.parametrize(
    ("rules", "result", "message"),
    [
        (
            {"mechanism": "protocol", "function": "arrays:fill"},
            lambda: attach_bytes(34_000_000),
            r"takes 34,000,\d+ bytes; expected at most 32 MiB",
        ),
        (
            {"mechanism": "summary"},
            lambda: {"value": [0.5] * 200_000},
            r"takes 1,800,\d+ bytes; expected at most 1 MiB",
        ),
    ],
)
def test_a_result_too_large_for_the_broker_becomes_an_error_with_its_size(rules, result, message):
    payload = report_format.encode_final_report({"agent": "a", "result": result()}, rules)
    assert re.search(message, report_format.decode_report(payload, "a")[1]["error"])


@pytest.mark.parametrize(
    "change", [{"base64": "AAAB"}, {"dtype": "O"}, {"shape": [4]}, {"array_file": "../x"}]
)
def test_an_attached_array_must_match_its_name(change):
    with pytest.raises(ArrayFileError, match="value was damaged"):
        detach_arrays({"value": attach_bytes(3)["value"] | change})
