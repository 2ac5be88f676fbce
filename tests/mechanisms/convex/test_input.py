"""Test that invalid convex scenarios are rejected before the run, with an error that names the invalid key
and the cause.
"""

import cvxpy as cp
import pandas as pd
import pytest

import vicinal
from tests.mechanisms.convex import instances
from vicinal._cli.entry_point import main
from vicinal.topologies import ScenarioError
from vicinal.topologies._python_api.from_python import scenario_from_arguments

PROGRAM = {"device": "program", "q": [1], "U": [[0], [1], [0]], "G": [[1], [-1]], "h": [1, 0]}
BATTERY = {"device": "battery", "capacity": 5, "power": 1, "start": 0}
PLANT = {"device": "generator", "high": 5}
PUMP = {"device": "heat-pump", "power": 1, "cop": 3, "resistance": 1, "capacitance": 1, "start": 20}


@pytest.mark.parametrize(
    ("key", "value", "message"),
    [
        ("agents.car.energy", 15, "at most 14, which 2 hours at power 7"),
        ("agents.car.depart", 4, "begin it at noon"),
        ("agents.car.depart", 0, "begin it at noon"),
        ("agents.car.efficiency", 92, "(0, 1]"),
        ("agents.car.quadratic", -1, "not convex"),
        ("agents.car.device", "vehicel", "did you mean vehicle"),
        ("agents.car.enrgy", 1, "did you mean energy"),
        ("agents.car.wear", 1, "only the keys of a vehicle"),
        ("agents.car.power", [1, 2, 3], "one number"),
        ("agents.car.power", "7 kW", "a finite number"),
        ("agents.car", {"device": "vehicle", "power": 1}, "energy: missing"),
        ("agents.house.power", [1], "a list of 3"),
        ("agents", {"car": PLANT}, "a relay is"),
        ("agents.car", {**BATTERY, "start": 6}, "from 0 to the capacity, 5"),
        ("agents.car", {**BATTERY, "end": 4}, "at most 3"),
        ("agents.car", {**PLANT, "low": 6}, "at least low"),
        ("agents.car", {**PLANT, "low": [0, 0, 5], "high": [0, 5, 5], "ramp": 2}, "in period 2"),
        ("agents.car", {**PLANT, "points": [[0, 0], [1, 2], [2, 3]]}, "not convex"),
        ("agents.car", {**PROGRAM, "P": [[-1]]}, "not convex"),
        ("agents.car", {**PROGRAM, "U": [[1]]}, "expected 3 x 1"),
        ("agents.car", {**PROGRAM, "h": [1, -2]}, "own constraints are infeasible"),
        ("agents.car", {**PROGRAM, "G": [[1]], "h": [1]}, "unbounded below in period 1"),
        ("agents.car", {"device": "program", "q": [1], "U": [[0]] * 3}, "cost is unbounded"),
        ("agents.car", {"device": "model", "function": "absent:kiln"}, "absent"),
        ("agents.car", {**PROGRAM, "G": [[-1]], "h": [0]}, "unbounded above in period 1"),
        ("agents.car", {**PROGRAM, "G": [[1, 0], [0, 1]]}, "got 2 x 2"),
        (
            "agents.car",
            {"device": "vehicle", "energy": 0, "power": 1, "arrive": 2, "depart": 1},
            "arrive (2) < depart",
        ),
        ("agents.car.efficiency", 0, "(0, 1]"),
        ("agents.car.energy", float("nan"), "a finite number"),
        ("agents.car", {**PUMP, "outside": 20, "low": 22, "high": 19}, "at least low, which is 22"),
        ("agents", {"huose": PLANT}, "did you mean house"),
        ("periods", 8760, "from 1 to 750"),
        ("limits.cable", {"upper": [1, 2]}, "a list of 3"),
        ("limits.cable", {"uper": 1}, "did you mean upper"),
        ("limits.cable", {"upper": 1, "coefficients": {"car": 0}}, "has no members"),
        ("tariff", [1, 2], "got 2 numbers"),
        ("limits.cable", {"agents": ["car"]}, "has no bound"),
        ("limits.cable", {"upper": 1, "agents": []}, "has no members"),
        ("limits.cable", {"upper": 1, "agents": ["huose"]}, "did you mean house"),
        ("limits.cable", {"upper": 1, "lower": 2}, "at least lower"),
        ("limits.cable", {"upper": 1, "equal": 1}, "either equal"),
    ],
)
def test_bad_input_is_named(key, value, message):
    with pytest.raises(ScenarioError) as caught:
        scenario_from_arguments("convex-street-3", overrides={f"environment.{key}": value})
    assert f"environment.{key}" in str(caught.value)
    assert message in str(caught.value)


@pytest.mark.parametrize(
    ("overrides", "message"),
    [
        ({"synchrony.mode": "free"}, "rounds"),
        (
            {
                "topology.directed": True,
                "topology.edges": [["car", "house"], ["house", "van"], ["van", "car"]],
            },
            "undirected",
        ),
        (
            {
                "mechanism.prices": "newton",
                "environment.agents.car": {**PROGRAM, "G": [[0], [1]], "second_order": [2]},
            },
            "car has second-order cones",
        ),
    ],
)
def test_unsupported_settings_are_refused(overrides, message):
    with pytest.raises(ScenarioError, match=message):
        scenario_from_arguments("convex-street-3", overrides=overrides)


def test_unsupported_models_are_refused():
    use = cp.Variable(3)
    for message, model in {
        "integer": (cp.Variable(3, integer=True), 0),
        "DCP": (use, -cp.sum_squares(use)),
        "semidefinite": (use, cp.lambda_max(cp.diag(use))),
        "power cone": (use, 0, [cp.PowCone3D(use[0], use[1], use[2], 0.3)]),
    }.items():
        with pytest.raises(ValueError, match=message):
            vicinal.program(*model)


@pytest.mark.parametrize(
    ("bounds", "message"), [([0], "unbounded above in period 0"), ([2, 1], "infeasible")]
)
def test_a_model_is_solved_alone_before_the_run(bounds, message):
    use = cp.Variable(3)
    model = vicinal.program(use, 0, [use >= bounds[0], *(use <= most for most in bounds[1:])])
    with pytest.raises(ScenarioError, match=rf"agents\.car: .*{message}"):
        scenario_from_arguments("convex-street-3", overrides={"environment.agents.car": model})


def test_bad_input_exits_with_2_before_the_run(tmp_path, capsys):
    assert main(["run", "convex-street-3", "--set", "environment.agents.car.energy=15"]) == 2
    assert "environment.agents.car.energy: got 15" in capsys.readouterr().err
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize(
    "table",
    [
        'agent,device,energy,power\ncar,vehicle,8,7.5\nhouse,load,,"[4,1]"\n',
        "Power;Agent;Device;Energy;power.1;power.0\n7,5;car;vehicle;8;;\n;house;load;;1;4\n",
    ],
)
def test_a_scenario_reads_devices_from_a_table(table, tmp_path):
    (tmp_path / "devices.csv").write_text(table)
    (tmp_path / "street.toml").write_text("""
        topology = { nodes = ["car", "house"], edges = [["car", "house"]] }
        environment = { kind = "convex", periods = 2, limits.cable.upper = 9 }
        utilities.file = "devices.csv"
    """)
    assert {i: own["device"] for i, own in scenario_from_arguments("street.toml").private.items()} == {
        "car": {"device": "vehicle", "energy": 8, "power": 7.5},
        "house": {"device": "load", "power": [4, 1]},
    }


def test_oversized_bids_select_admm():
    environment = instances.fleet(2, 96) | {"limits": {f"l{k}": {"upper": 9} for k in range(8)}}
    assert scenario_from_arguments(instances.scenario(environment)).private["ev00"]["rule"] == "admm"
    with pytest.raises(ScenarioError, match="a message holds"):
        scenario_from_arguments(instances.scenario(environment, "newton"))


def test_a_frame_may_mix_devices():
    street = scenario_from_arguments("convex-street-3")
    frame = pd.DataFrame([{"agent": i, **private["device"]} for i, private in street.private.items()])
    environment = street.spec.environment.model_dump(exclude={"agents"}, exclude_none=True)
    assert (
        scenario_from_arguments(
            [("car", "house"), ("house", "van")], utilities=frame, environment=environment
        ).private
        == street.private
    )
