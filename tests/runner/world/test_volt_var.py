"""Test that the volt/var example equals a plain loop to the last bit, wherever it runs."""

import json
import math
import runpy
import shutil
import tomllib
from pathlib import Path

import pytest

import vicinal
from tests.deploy.dask.conftest import cluster as cluster
from tests.deploy.dask.conftest import url as url
from vicinal._cli.entry_point import main

EXAMPLE = Path(__file__).parents[3] / "docs" / "examples" / "volt-var"
SCENARIO = EXAMPLE / "volt_var.toml"
# With an early sunrise, a few steps suffice for the ratings to bind, and so for the gossip to matter.
SHORT = {"mechanism.rules.steps": 10, "mechanism.rules.sunrise": 1, "record.plot": False}
SHORT_SETTINGS = [f"{key}={json.dumps(value)}" for key, value in SHORT.items()]
IN_PROCESSES = [pytest.mark.broker, pytest.mark.processes, pytest.mark.extended("starts real processes")]


def control_in_a_loop(steps=10, sunrise=1):
    """Return the networked law's last reactive powers and highest voltage, computed without vicinal."""
    grid, scenario = runpy.run_path(EXAMPLE / "volt_var.py"), tomllib.loads(SCENARIO.read_text())
    inputs, rules, buses = scenario["environment"]["values"], scenario["mechanism"]["rules"], grid["BUSES"]
    q, price, need = (dict.fromkeys([*buses, "substation"], 0.0) for _ in range(3))
    for step in range(steps + 1):
        injections = [-grid["LOAD"]] * 7
        injections[6] += grid["PEAK_SUN"] * min(step / sunrise, 1)
        for i, bus in buses.items():
            injections[bus] += 1j * q[i]
        voltages = grid["solve_power_flow"](injections)
        if step == steps:
            return {i: q[i] for i in buses}, {"steps": steps, "highest_voltage": max(voltages)}
        for i, bus in buses.items():
            price[i] = max(0.0, price[i] + 10 * (voltages[bus] - 1.05))
        for _ in range(rules["gossip"]):
            for i, own in inputs.items():
                q[i] = math.fsum((need[i] - need[j]) / x for j, x in own["reactances"].items()) - price[i]
            for i, own in inputs.items():
                need[i] = max(0.0, need[i] + rules["step_size"] * (own["floor"] - q[i]))
        q = {i: max(q[i], own["floor"]) for i, own in inputs.items()}


def crashes(*times_by_agent):
    """Return the settings for crashes at these times, and for recovery from them."""
    events = [{"kind": "crash", "at": at, "agents": [agent], "down": 0.1} for agent, at in times_by_agent]
    return {"faults.event": events, "recovery": {"restart": True, "durable": "snapshot"}}


@pytest.mark.parametrize(
    ("options", "overrides"),
    [
        pytest.param({"lockstep": True}, {}, id="lockstep"),
        pytest.param({"virtual": True}, {"faults.loss": 0.2}, id="losses"),
        pytest.param({}, {}, id="processes", marks=IN_PROCESSES),
        pytest.param({"hosts": 2}, {"broker.connections": "group"}, id="groups", marks=IN_PROCESSES),
    ],
)
def test_a_run_equals_the_loop(options, overrides):
    result = vicinal.run(SCENARIO, overrides=SHORT | overrides, **options)
    assert (result.values, result.world) == control_in_a_loop()
    assert result.values["near"] < 0  # it helps, which it can only have learnt by gossip
    assert [notice.name for notice in result.notices] == (
        ["repaired-loss"] if "faults.loss" in overrides else []
    )


@pytest.mark.extended("runs the whole example")
def test_the_networked_law_holds_the_limit_although_half_of_its_messages_are_lost():
    def find_voltage(loss):
        overrides = {"mechanism.links.loss": loss, "record.plot": False}
        return vicinal.run(SCENARIO, overrides=overrides, lockstep=True).world["highest_voltage"]

    assert round(find_voltage(0.5), 3) == 1.05
    assert find_voltage(1) > 1.055  # without messages, it is a local law


@pytest.mark.broker
@pytest.mark.processes
@pytest.mark.extended("kills real processes")
def test_a_run_survives_a_kill_of_an_agent_and_of_the_world():
    # Each of the 72 rounds takes at least 0.05 s, so both kills come before the end.
    overrides = SHORT | {"faults.delay": [0.05, 0.05]} | crashes(("middle", 1.5), ("world", 2.5))
    result = vicinal.run(SCENARIO, overrides=overrides)
    assert (result.values, result.world) == control_in_a_loop()
    assert (result.restarts, result.world_restarts) == (1, 1)


@pytest.mark.broker
@pytest.mark.processes
@pytest.mark.extended("starts a Dask cluster")
def test_a_run_on_dask_equals_the_loop(url, tmp_path, capsys):
    scenario = shutil.copytree(EXAMPLE, tmp_path / "example") / SCENARIO.name
    settings = [word for setting in SHORT_SETTINGS for word in ("--set", setting)]
    assert main(["run", str(scenario), *settings, "--workers", url, "--listen", "workers", "--json"]) == 0
    result = json.loads(capsys.readouterr().out)
    assert (result["values"], result["world"]) == control_in_a_loop()


@pytest.mark.extended("takes over a quarter of a second")
def test_only_the_networked_law_holds_the_limit(capsys):
    runpy.run_path(EXAMPLE / "volt_var.py", run_name="__main__")
    voltages = [float(line.split()[-1]) for line in capsys.readouterr().out.splitlines()]
    assert min(voltages[:2]) > 1.055
    assert voltages[2] == 1.05
