"""Test the solver for long stays, and the offer of quarter hours to a fleet with many periods."""

import json
from dataclasses import replace
from fractions import Fraction
from itertools import pairwise
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import vicinal
from tests.mechanisms.convex.test_stays import START, car, solve_least_cost, state
from vicinal._cli.entry_point import main
from vicinal.mechanisms.convex._protocol import separable_variables
from vicinal.mechanisms.convex._protocol.device_programs import DEVICE_BUILDERS
from vicinal.mechanisms.convex._protocol.interior_variables import RIDGE, PrivateVariables
from vicinal.mechanisms.convex._protocol.separable_variables import SeparableVariables, is_long_and_separable
from vicinal.topologies import ScenarioError
from vicinal.topologies._python_api.from_python import scenario_from_arguments

PERIODS = 50
HOURS = np.random.default_rng(0).uniform(0.02, 1, PERIODS)


def vehicle(**keys):
    return DEVICE_BUILDERS["vehicle"](PERIODS, HOURS, energy=30, power=11, arrive=3, depart=48, **keys)


def add_entry(program, name, row, column):
    matrix = getattr(program, name).copy()
    matrix[row, column] = 0.5
    return replace(program, **{name: matrix})


@pytest.mark.parametrize("quadratic", [0.0, 0.3])
def test_a_long_stay_takes_the_step_and_bids_the_slopes_of_the_dense_system(quadratic):
    program, _ = vehicle(quadratic=quadratic, efficiency=0.9).normalise()
    assert is_long_and_separable(program)
    answers = []
    for variables in (PrivateVariables(program), SeparableVariables(program)):
        rng = np.random.default_rng(1)
        variables.s, variables.m = rng.uniform(0.01, 3, (2, len(program.h)))
        variables.free = rng.normal(size=len(variables.free))
        variables.linearise(rng.normal(size=PERIODS))
        step, slopes = variables.predict()
        response = variables.respond(rng.normal(size=PERIODS))
        columns = variables.solve(rng.normal(size=(len(step), 2)))
        direction = variables.direction(step, -variables.s * variables.m)
        answers.append([step, slopes, response, columns, *direction, variables.residual_gap])
    for dense, separable in zip(*answers, strict=True):
        np.testing.assert_allclose(separable, dense, rtol=1e-9)


def test_the_slope_of_the_only_free_period_is_not_lost_in_rounding():
    program, _ = vehicle().normalise()
    variables, free = SeparableVariables(program), 7
    variables.m = np.full(len(program.h), 1e9)
    variables.m[program.G[:, free] != 0] = 1e-9
    variables.linearise(np.zeros(PERIODS))
    _, slopes = variables.predict()
    curvatures = map(Fraction, variables.m @ program.G**2 + RIDGE)
    shares = [Fraction(a) ** 2 / d for a, d in zip(program.A[0], curvatures, strict=True)]
    total = sum(shares) + Fraction(RIDGE)
    exact = shares[free] * (total - shares[free]) / total / Fraction(program.A[0, free]) ** 2
    slope = float(exact) * program.U[:, free].sum() ** 2
    assert slopes[free, free] / 2 == pytest.approx(slope, rel=1e-12, abs=0)
    assert variables.respond(np.eye(PERIODS)[3 + free]) @ np.r_[program.U[3 + free], 0] == pytest.approx(
        -slope, rel=1e-12, abs=0
    )


@pytest.mark.parametrize(
    "program",
    [
        pytest.param(add_entry(vehicle(), "P", 0, 1), id="linked costs"),
        pytest.param(add_entry(vehicle(), "G", 0, 1), id="a bound on two variables"),
        pytest.param(add_entry(vehicle(), "U", 3, 1), id="two variables in a period"),
        pytest.param(add_entry(vehicle(), "U", 0, 1), id="a variable in two periods"),
        pytest.param(vehicle(floor=[11.0] + [0.0] * 44), id="two equations"),
        pytest.param(replace(vehicle(), A=np.zeros((1, 45))), id="an empty equation"),
    ],
)
def test_any_other_link_between_variables_needs_the_general_solver(program):
    assert not is_long_and_separable(program)


@pytest.mark.extended("whole runs with many periods", but=["0"])
@pytest.mark.parametrize("seed", range(6))
def test_long_stays_are_planned_at_the_least_cost_and_pass_the_check(seed):
    rng = np.random.default_rng(seed)
    prices = rng.uniform(0.05, 0.5, 50).round(2)
    stays = (60 * np.c_[rng.integers(0, 200, 3), rng.integers(2800, 3000, 3)]).tolist()
    shares = [rng.uniform(0.1, 0.4), rng.uniform(0.1, 0.4), (0.2, 1.0, 0.0)[seed % 3]]
    cars = [car(*stay, share, efficiency=0.9) for stay, share in zip(stays, shares, strict=True)]
    agents = dict(enumerate(cars))
    result = vicinal.run(
        list(pairwise(agents)), "clearing", **state(agents, prices, 6.5), lockstep=True, plot=False, out="run"
    )
    assert result.passed
    assert result.cost == pytest.approx(solve_least_cost(cars, stays, prices, 6.5), rel=1e-8)
    assert main(["check", "run"]) == 0


@pytest.mark.extended("a whole run with many periods, and two checks")
def test_only_an_earlier_run_with_factorised_stays_may_differ_from_its_replay(monkeypatch, capsys):
    agents = {0: car(0, 170_000, 0.3), 1: car(9000, 180_000, 0.4)}
    problem = state(agents, np.random.default_rng(0).uniform(0.05, 0.5, 50), 5)
    with monkeypatch.context() as earlier:
        earlier.setattr(separable_variables, "_MIN_VARIABLES", 1000)
        assert vicinal.run([(0, 1)], "clearing", **problem, lockstep=True, plot=False, out="run").passed
    assert main(["check", "run"]) == 1
    assert "FAIL: replay" in " ".join(capsys.readouterr().out.split())
    (meta,) = Path("run").rglob("meta.json")
    meta.write_text(json.dumps(json.loads(meta.read_text()) | {"format": 3}))
    assert main(["check", "run"]) == 0


def load_fleet(count, *, step=60, first_share=0.3, **keys):
    """Load cars that come and go at multiples of ``step`` seconds of a day."""
    rng = np.random.default_rng(0)
    stays = np.c_[rng.integers(0, 30_000, count), rng.integers(50_000, 80_000, count)] // step * step
    agents = {k: car(*stay, 0.3 if k else first_share) for k, stay in enumerate(stays.tolist())}
    return scenario_from_arguments(list(pairwise(agents)), **state(agents, [0.3] * 24, 1000, **keys))


def list_offers(loaded):
    return [note for note in loaded.notes if getattr(note, "name", None) == "slow"]


def test_a_large_fleet_is_offered_quarter_hours_before_its_run():
    loaded = load_fleet(120)
    (offer,) = list_offers(loaded)
    for value in (
        f"{loaded.spec.environment.periods} periods",
        "hours = 0.25 leaves 96",
        "shortens each stay",
    ):
        assert value in offer
    assert "too little time" not in offer
    followed = load_fleet(120, hours=0.25)
    assert followed.spec.environment.periods == 96
    assert not list_offers(followed)


@pytest.mark.extended("loads a large fleet twice")
def test_the_offer_names_a_car_that_quarter_hours_would_leave_short():
    (offer,) = list_offers(load_fleet(120, first_share=1.0))
    assert "1 vehicle, first environment.agents.0" in offer
    with pytest.raises(ScenarioError, match="was shortened"):
        load_fleet(120, first_share=1.0, hours=0.25)


@pytest.mark.extended("loads a large fleet twice")
def test_the_offer_says_how_to_end_a_plan_on_a_quarter_hour():
    (offer,) = list_offers(load_fleet(120, end=str(START + pd.Timedelta("23h10min"))))
    assert "10 min shorter, leaves 92" in offer
    assert load_fleet(120, end=str(START + pd.Timedelta("23h")), hours=0.25).spec.environment.periods == 92


@pytest.mark.extended("loads large fleets", but=["few cars"])
@pytest.mark.parametrize(
    ("count", "keys"),
    [
        pytest.param(20, {}, id="few cars"),
        pytest.param(120, {"step": 3600}, id="on the hour"),
        pytest.param(120, {"hours": 1 / 12}, id="stated hours"),
        pytest.param(
            120,
            {"tariff": pd.Series(np.arange(288.0), pd.date_range(START, periods=288, freq="5min"))},
            id="finer prices",
        ),
    ],
)
def test_quarter_hours_are_offered_only_where_the_stays_make_a_plan_slow(count, keys):
    assert not list_offers(load_fleet(count, **keys))
