"""Test the price search "working-set" against HiGHS, and when a run offers, refuses or leaves it."""

import dataclasses
import itertools
import re

import networkx as nx
import numpy as np
import pytest

import vicinal
from benchmarks.dispatch_grids import generate_grid, read_nodal_prices, solve_with_highs, state_problem
from tests.mechanisms.convex import instances
from tests.mechanisms.convex.test_protocol import trace
from tests.runner.launch.stage import strike_in_rounds
from vicinal.mechanisms.convex._protocol import working_set
from vicinal.mechanisms.convex._protocol.price_search import CommonScales, SharedLimits
from vicinal.mechanisms.convex._protocol.working_set_steps import CommonFacts
from vicinal.mechanisms.convex._scenario import search_choice
from vicinal.topologies._python_api.from_python import scenario_from_arguments

ASKED = {"mechanism.prices": "working-set"}
SMALL = generate_grid(9, seed=7, periods=3, ramps=True)
DAY = generate_grid(24, seed=1, periods=24, ramps=True)  # 32 limits, which are too many for "newton"
CONE = {"device": "program", "q": [0.0], "U": [[1.0]] * 24, "G": [[0.0], [1.0]], "h": [1.0, 0.0]}
CONE |= {"second_order": [2]}
slow = pytest.mark.extended("takes over a quarter of a second")


def run(grid, overrides=ASKED, **options):
    options = options or {"lockstep": True, "out": False}
    return vicinal.run(
        nx.Graph(grid.lines), "clearing", **state_problem(grid), overrides=overrides, **options
    )


def load(grid, overrides=()):
    problem = state_problem(grid)
    return scenario_from_arguments(nx.Graph(grid.lines), agent="clearing", **problem, overrides=overrides)


def list_slow_notices(notices):
    return [notice for notice in notices if notice.name == "slow"]


def assert_agrees_with_highs(grid, result):
    cost, prices = solve_with_highs(grid)
    assert (result.passed, result.price_rule, list(result.notices)) == (True, "working-set", [])
    assert np.ptp(prices, axis=0).max() > 1  # some line is full
    assert result.cost == pytest.approx(cost, rel=1e-6)
    # The tolerance bounds costs, and prices have fewer digits.
    assert read_nodal_prices(grid, result) == pytest.approx(prices, abs=1e-4 * abs(prices).max())


@slow
@pytest.mark.parametrize("ramps", [False, True])
@pytest.mark.parametrize("seed", range(4))
def test_seeded_grids_agree_with_highs(seed, ramps):
    grid = generate_grid(24, seed, periods=6, ramps=ramps)
    assert_agrees_with_highs(grid, run(grid))


@slow
def test_the_bills_are_those_of_newton():
    found, right = run(SMALL), run(SMALL, {})
    assert_agrees_with_highs(SMALL, found)
    assert right.price_rule == "newton"
    assert found.taxes == pytest.approx(right.taxes, abs=1e-5 * right.turnover)


@slow
def test_it_proves_the_least_overload():
    weak = dataclasses.replace(SMALL, ratings=0.1 * SMALL.ratings)
    found, right = run(weak), run(weak, {})
    assert (found.status, found.price_rule) == ("infeasible", "working-set")
    assert found.overload == pytest.approx(right.overload, rel=1e-6)


@slow
def test_separate_agents_send_the_same_bits():
    loaded = load(SMALL, ASKED)
    assert trace(loaded) == trace(loaded, together=False)


@pytest.mark.processes
@pytest.mark.extended("starts other programs")
def test_a_day_in_processes_has_the_bits_of_lockstep_also_if_the_root_crashes(monkeypatch):
    strike_in_rounds(monkeypatch)
    grid = generate_grid(9, seed=2, periods=24, ramps=True)
    # The root is the agent with the smallest id. The fault waits for the given round.
    crash = {"event": [{"kind": "crash", "agents": ["0"], "at": 100, "down": 0.1}]}
    expected = run(grid)
    for overrides, restarts in ((ASKED, 0), (ASKED | {"faults": crash, "recovery.restart": True}, 1)):
        result = run(grid, overrides, plot=False)
        assert (result.mode, result.passed, result.restarts) == ("processes", True, restarts)
        for key in ("allocation", "limit_prices", "taxes", "price_rule"):
            assert getattr(result, key) == getattr(expected, key)


@pytest.mark.parametrize(
    ("owner", "name", "fault"),
    [
        (working_set._WorkingSet, "misses_overload", lambda self, load: False),
        (SharedLimits, "excess", lambda self, load: 0 * load),  # the judge's solver uses this too
    ],
    ids=["in the search", "in shared code"],
)
def test_a_skipped_overload_fails_the_run(monkeypatch, owner, name, fault):
    monkeypatch.setattr(owner, name, fault)
    result = run(SMALL)
    assert not result.passed
    assert "feasibility" in result.verdict


def test_a_row_leaves_the_working_set_only_once(monkeypatch):
    # Three limits of 10 are overloaded in turn. Two rows crowd this set, so idle ones then leave it.
    monkeypatch.setattr(working_set, "MAX_COUPLED_PRICES", 3)
    limits = SharedLimits(("a", "b", "c"), np.full((3, 1), -10.0), np.full((3, 1), 10.0))
    facts = CommonFacts(CommonScales(np.ones((3, 1)), 1.0, 1.0, 1.0), np.ones(3), 0.0, is_coupled=True)
    rows, sets = working_set._WorkingSet(limits, facts), []
    for loads in ([11, 0, 0], [10, 11, 0], [0, 10, 11], [11, 10, 0], [0, 0, 11]):
        rows.add_fullest_rows(np.array(loads, float)[:, None])
        sets.append(rows.list_rows().tolist())
    # The first row is idle again in the end, but stays. The second is idle for the first time, and leaves.
    assert sets == [[0], [0, 1], [1, 2], [0, 1], [0, 2]]


class TestTheFallback:
    @slow
    def test_idle_rows_make_room(self, monkeypatch):
        sets = []
        list_rows = working_set._WorkingSet.list_rows

        def record_rows(self):
            sets.append(set(list_rows(self)))
            return list_rows(self)

        monkeypatch.setattr(working_set._WorkingSet, "list_rows", record_rows)
        monkeypatch.setattr(working_set, "MAX_COUPLED_PRICES", 20)
        grid = generate_grid(24, seed=0, periods=6, ramps=True)
        assert_agrees_with_highs(grid, run(grid))
        assert any(before - after and after - before for before, after in itertools.pairwise(sets))

    @slow
    @pytest.mark.parametrize(
        ("setting", "cause", "mode"),
        [("MAX_COUPLED_PRICES", "is full", "lockstep"), ("MAX_STEPS", "has stalled", "virtual")],
    )
    def test_the_default_takes_over_with_one_notice(self, monkeypatch, setting, cause, mode):
        monkeypatch.setattr(working_set, setting, 3)
        monkeypatch.setattr(search_choice, "MAX_NEWTON_PRICES", 0)  # so that the default is "admm"
        found = run(SMALL, ASKED | {"notices.strict": True}, out=False, **{mode: True})
        (notice,) = list_slow_notices(found.notices)
        assert re.search(f'{cause}.*"admm" takes over', notice)
        assert (found.passed, found.price_rule) == (True, "admm")
        assert found.allocation == run(SMALL, {"mechanism.prices": "admm"}).allocation


def uses_working_set(loaded):
    (choice,) = {private.get("working_set", False) for private in loaded.private.values()}
    return choice


class TestThePlainCall:
    @slow
    @pytest.mark.parametrize("grid", [DAY, generate_grid(60, seed=0)], ids=["day", "hour"])
    def test_a_large_grid_gets_it(self, grid):
        assert_agrees_with_highs(grid, run(grid, {}))

    @pytest.mark.parametrize(
        "overrides",
        [
            {"mechanism.prices": "admm"},
            {"environment.agents.3": CONE},
            {"privacy.sums": "masked"},
            {"mechanism.payments": "vcg", "environment.price_cap": 100},
        ],
        ids=["admm", "cone", "masked", "vcg"],
    )
    def test_a_run_that_has_chosen_or_could_not_use_it_does_without(self, overrides):
        assert not uses_working_set(load(DAY, overrides))

    def test_a_small_grid_does_without(self):
        assert not uses_working_set(load(SMALL))

    @pytest.mark.parametrize("is_nested", [False, True], ids=["feeders", "one cable"])
    def test_a_fleet_does_without(self, is_nested):
        environment = instances.fleet(20, 96)
        cars = list(environment["agents"])
        for k, car in enumerate(cars):
            environment["limits"][car] = {"upper": 500, "agents": cars[k:] if is_nested else [car]}
        loaded = scenario_from_arguments(
            instances.scenario(environment), overrides={"mechanism": {"name": "clearing"}}
        )
        assert loaded.private[cars[0]]["rule"] == "admm"
        assert not uses_working_set(loaded)


@pytest.mark.parametrize(
    ("overrides", "reason"),
    [
        ({"environment.agents.3": CONE}, "cones"),
        ({"privacy.sums": "masked"}, "maxima"),
        ({"mechanism.payments": "vcg", "environment.price_cap": 100}, "VCG"),
    ],
    ids=["cone", "masked", "vcg"],
)
def test_what_cannot_use_it_refuses_it(overrides, reason):
    with pytest.raises(vicinal.ScenarioError, match=f'mechanism.prices: got "working-set".*{reason}'):
        load(DAY, ASKED | overrides)


def test_a_run_is_refused_if_the_memory_for_its_limits_is_lacking(monkeypatch):
    # These agents need 2 MB without their limits, and 30 MB with them.
    monkeypatch.setenv("VICINAL_MEMORY", "8M")
    with pytest.raises(vicinal.UserError, match="fewer agents or limits"):
        run(generate_grid(18, seed=0, periods=24), {"mechanism.prices": "newton"})
