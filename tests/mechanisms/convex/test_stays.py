"""Test stays with times in seconds, as the log of a charger has them."""

from itertools import pairwise

import numpy as np
import pandas as pd
import pytest
from scipy.optimize import linprog

import vicinal
from vicinal._cli.entry_point import main
from vicinal.topologies import ScenarioError
from vicinal.topologies._python_api.from_python import scenario_from_arguments

START = pd.Timestamp("2027-01-05 08:00")
HOUSE = {"device": "load", "power": 1}


def hourly(values):
    return pd.Series(values, pd.date_range(START, periods=len(values), freq="h"), float)


def car(arrive, depart, share=1.0, power=3.6, efficiency=1.0):
    """A car that needs a ``share`` of what it can get between two seconds of the plan."""
    return {
        "device": "vehicle",
        "arrive": str(START + pd.Timedelta(seconds=arrive)),
        "depart": str(START + pd.Timedelta(seconds=depart)),
        "energy": share * efficiency * power * (depart - arrive) / 3600,
        "power": power,
        "efficiency": efficiency,
    }


def state(agents, prices=(0.3, 0.2, 0.1), fuse=22, **keys):
    environment = {"kind": "convex", "tariff": hourly(prices), "limits": {"fuse": {"upper": fuse}}, **keys}
    return {"utilities": agents, "environment": environment}


def load(agents, **keys):
    return scenario_from_arguments(list(pairwise(agents)), **state(agents, **keys)).spec.environment


def list_edges(hours):
    return np.cumsum([0, *hours]).dot(3600).round(3).tolist()


def solve_least_cost(cars, stays, prices, fuse):
    """The variables are each car's energy between two moments at which something changes."""
    edges = np.unique([*range(0, 3600 * len(prices) + 1, 3600), *np.ravel(stays)])
    hours = np.diff(edges) / 3600
    most = [
        one["power"] * hours * ((arrive <= edges[:-1]) & (edges[1:] <= depart))
        for one, (arrive, depart) in zip(cars, stays, strict=True)
    ]
    best = linprog(
        np.tile(prices[edges[:-1] // 3600], len(cars)),
        np.tile(np.eye(len(hours)), len(cars)),
        fuse * hours,
        np.kron(np.eye(len(cars)), np.ones(len(hours))),
        [one["energy"] / one["efficiency"] for one in cars],
        [(0, x) for x in np.ravel(most)],
    )
    assert best.success
    return best.fun


@pytest.mark.extended(but=["0-newton"])
@pytest.mark.parametrize(
    ("seed", "rule"), [*((seed, "newton") for seed in range(10)), (10, "admm"), (11, "working-set")]
)
def test_drawn_stays_of_which_some_are_filled_are_planned_at_the_least_cost(seed, rule):
    rng = np.random.default_rng(seed)
    prices = rng.uniform(0.05, 0.5, 3).round(2)
    short = np.sort(rng.choice(10_800, (3, 2), replace=False)).tolist()
    long = [[int(rng.integers(1, 1800)), int(rng.integers(9000, 10_800))] for _ in range(3)]
    cars = [car(*stay, share, efficiency=0.9) for stay, share in zip(short, (1, 1, 0.9999), strict=True)]
    cars += [car(*stay, rng.uniform(0.1, 0.2), power=11) for stay in long]
    agents = dict(enumerate(cars))
    mechanism = {"name": "clearing", "prices": rule}
    result = vicinal.run(
        list(pairwise(agents)),
        mechanism,
        **state(agents, prices, fuse=15),
        lockstep=True,
        plot=False,
        out="run",
    )
    assert result.passed
    noise = 1e-4  # in kW; "admm" keeps a limit to 1e-6 of the 44 kW that the cars could draw
    seconds = np.diff(list_edges(result.hours)).astype(int)
    powers = np.repeat([result.allocation[k] for k in agents], seconds, axis=1)
    assert powers.sum(axis=0).max() <= 15 + noise
    for one, (arrive, depart), power in zip(cars, short + long, powers, strict=True):
        assert power.max() <= one["power"] + noise
        assert not power[:arrive].any()
        assert not power[depart:].any()
        assert one["efficiency"] * power.sum() / 3600 == pytest.approx(one["energy"])
    # The long stays have room to spare, so they count in whole minutes. Within them, other cars' cuts count.
    edges = np.array(list_edges(result.hours), int)
    rounded = [[edges[edges >= arrive][0], edges[edges <= depart][-1]] for arrive, depart in long]
    assert (np.abs(np.subtract(rounded, long)) < 60).all()
    assert result.cost == pytest.approx(solve_least_cost(cars, short + rounded, prices, 15), abs=1e-5)
    assert main(["check", "run"]) == 0


@pytest.mark.parametrize(
    ("visitor", "cuts"),
    [
        (car(610, 3045), [610, 3045]),
        (car(610, 3045, share=2340 / 2435), [660, 3000]),
        (car(610, 3045, share=2341 / 2435, efficiency=0.9), [610, 3045]),
        (car(610, 650, share=0), [610, 650]),
        (car(610.25, 3045.5), [610.25, 3045.5]),
        (car(10, 3595), [10, 3595]),
    ],
)
def test_only_a_stay_that_its_need_does_not_fit_counts_to_the_second(visitor, cuts):
    section = load({"visitor": visitor, "commuter": car(4000, 10_000, share=0.5)})
    assert list_edges(section.hours) == sorted([0, *cuts, 3600, 4020, 7200, 9960, 10_800])


def test_a_need_that_exceeds_the_written_stay_is_refused_by_that_stay():
    with pytest.raises(ScenarioError, match=r"visitor\.energy: .*at most 2\.435, "):
        load({"visitor": car(610, 3045, share=1.001), "house": HOUSE})


def fleet(count, filled):
    stays = [(61 * k + 7, 61 * k + 40_001) for k in range(count)]
    return stays, {k: car(*stay, share=1 if k < filled else 0.5) for k, stay in enumerate(stays)}


@pytest.mark.extended("a large instance")
@pytest.mark.parametrize(("count", "filled"), [(400, 50), (360, 360)])
def test_a_large_fleet_keeps_the_seconds_of_the_stays_that_are_filled(count, filled):
    stays, cars = fleet(count, filled)
    section = load(cars, prices=[0.1] * 24)
    edges = list_edges(section.hours)
    exact = {second for stay in stays[:filled] for second in stay}
    assert exact <= set(edges)
    assert all(edge % 300 == 0 for edge in set(edges) - exact)


@pytest.mark.extended("a large instance")
def test_too_many_filled_stays_are_refused_with_advice_that_works():
    _, cars = fleet(400, 400)
    with pytest.raises(ScenarioError, match=r"400 vehicles that need their stays .*750.*10 min shorter"):
        load(cars, prices=[0.1] * 24)
    for one in list(cars.values())[:200]:
        one["energy"] -= one["power"] / 6
    assert load(cars, prices=[0.1] * 24).periods <= 750


@pytest.mark.parametrize(
    ("extra", "keys", "cause"),
    [
        ({"min_power": 1}, {}, r"environment\.agents\.visitor\.min_power"),
        ({}, {"hours": 1 / 12}, "environment.hours"),
    ],
)
def test_equal_periods_say_by_how_much_they_shorten_a_stay(extra, keys, cause):
    agents = {"visitor": car(610, 3045, share=0.9) | extra, "house": HOUSE}
    message = f"the stay of 40 min 35 s was shortened by 5 min 35 s to whole periods, because of {cause}"
    with pytest.raises(ScenarioError, match=rf"visitor\.energy: .*{message}.*at most 2\.1 .*shorter periods"):
        load(agents, **keys)
    assert load(agents, hours=1 / 60).periods == 180


def test_shorter_periods_are_not_advised_for_a_need_that_the_whole_stay_cannot_meet():
    with pytest.raises(
        ScenarioError, match=r"shortened by 5 min 35 s.*even the whole stay gives only 2\.435$"
    ):
        load({"visitor": car(610, 3045, share=1.1), "house": HOUSE}, hours=1 / 12)


def test_a_stay_without_a_whole_period_says_that_it_was_shortened():
    with pytest.raises(ScenarioError, match="the stay of 40 min 35 s was shortened to nothing"):
        load({"visitor": car(610, 3045), "house": HOUSE}, hours=1)
