"""Test the choice among several supporting prices, and the judge of that choice, on small problems."""

import asyncio
import json
import os
import signal
from dataclasses import replace
from pathlib import Path

import pytest

import vicinal
from tests.mechanisms.coarse import list_coarse_answers
from tests.mechanisms.convex.conftest import weaken_search
from tests.mechanisms.convex.test_settled_prices import (
    BALANCE,
    SEARCHES,
    Problem,
    is_right,
    list_prices,
    load,
    merit_order,
    plant,
    run,
    three_buses,
)
from tests.runner.launch.live import Live, Spy
from vicinal._cli.entry_point import main
from vicinal.mechanisms.convex._evaluation import tied_prices
from vicinal.mechanisms.convex._evaluation.planner import ConvexPlanner
from vicinal.mechanisms.convex._protocol import agent
from vicinal.mechanisms.convex._protocol.price_search import WorkingSetFull
from vicinal.mechanisms.convex._protocol.smallest_prices import NEAREST_ZERO, UNDECIDED


def town(power, shedding=1000):
    return [load(power), plant(shedding, power)]


def line(rating, **members):
    return {"lower": -rating, "upper": rating, **members}


def full_plant(cheap=20, dear=50, **environment):
    """The load fills the cheap plant, so any price between the two costs supports the schedules."""
    devices = {0: plant(cheap, 100), 1: plant(dear, 100), 2: load(100)}
    return Problem(devices, {"limits": BALANCE, **environment}, [cheap])


def free_wind():
    """Wind meets the load over a line that is exactly full. Prices of 0 leave no turnover."""
    limits = BALANCE | {"line": line(20, agents=["town"])}
    return Problem({"wind": plant(0, 60), "town": town(20)}, {"limits": limits}, [0, 0])


def idle_hour():
    """Wind meets the load. Nothing is used in the second hour, so every price up to 0 supports it."""
    devices = {"wind": plant(0, [40, 30]), "gas": plant(20, 60), "town": town([30, 0])}
    return Problem(devices, {"periods": 2, "limits": BALANCE}, [0, 0])


def idle_hour_beside_a_curved_cost():
    """The plant makes 0.4, at the marginal cost 20 + 20 * 0.4. The line has room."""
    devices = {0: [*town([0.5, 0]), plant(20, 2, quadratic=10)], 1: [load([0, 0]), plant(0, [0.1, 0.5])]}
    limits = BALANCE | {"line": line(0.2, coefficients={0: -0.5, 1: 0.5})}
    return Problem(devices, {"periods": 2, "limits": limits}, [28, 0, 0, 0])


def idle_hour_beside_a_tie():
    """Wind and the plant are full in the second hour, where the plant's marginal cost is 5000 + 4 * 20."""
    city = town([0, 30], shedding=100_000)
    devices = {0: plant(0, [50, 40]), 2: [*city, plant(5000, 20, quadratic=2)], 1: city}
    limits = BALANCE | {"line1": line(50, agents=[1, 2]), "line2": line(20, agents=[2])}
    return Problem(devices, {"periods": 2, "limits": limits}, [0, 5080, 0, 0, 0, 0])


def calm_hour():
    """Wind is exactly full in the last hour, so the search's price there is far above the least one."""
    devices = {0: load([30, 20, 40]), 1: plant(0, [60, 30, 40]), 2: plant(20, 20, quadratic=0.1)}
    return Problem(devices, {"periods": 3, "limits": BALANCE}, [0, 0, 0])


def three_curved_ties():
    """In each hour, an idle buyer with a curved utility bounds the price, which takes many proposals."""
    devices = {
        0: plant(5000, 0, low=[-20, -10, -20], quadratic=25),
        1: plant([0, 3000, 4000], [20, 10, 20], quadratic=25),
        2: plant([3000, 0, 1000], 0, low=-20, quadratic=25),
        3: plant([1000, 2000, 0], [20, 10, 20], quadratic=25),
        4: plant([2000, 3000, -1000], 0, low=[-20, -10, -10], quadratic=10),
    }
    return Problem(devices, {"periods": 3, "limits": BALANCE}, [2000, 3000, 1000])


def small_idle_buyer():
    """A large buyer fills the line. The least price keeps out one whose first unit is worth 20."""
    devices = {0: plant(40, 0, low=-2000), 1: plant(20, 0, low=-1, quadratic=10)}
    return Problem(devices, {"limits": {"line": {"upper": 2000}}}, [20])


def run_on_grid(edges, devices, lines, search):
    """Clear two periods on a grid. Each of the ``lines`` has a rating, and its flow factors."""
    limits = {
        f"line{k}": line(rating, coefficients=dict(enumerate(factors)))
        for k, (rating, *factors) in enumerate(lines)
    }
    environment, mechanism = (
        {"periods": 2, "limits": BALANCE | limits},
        {"name": "clearing", "prices": search},
    )
    return vicinal.run(edges, mechanism, utilities=devices, environment=environment, lockstep=True, out=False)


def skip_choice(monkeypatch, claim, prices=None):
    """Let the agents keep the search's prices, or take these ``prices``, and make this ``claim`` of them."""

    def choose(task, solution):
        yield from ()
        price = solution.price if prices is None else 0 * solution.price + prices
        return replace(solution, price=price, price_choice=claim)

    monkeypatch.setattr(agent, "choose_smallest_prices", choose)


def spoil_second_search(monkeypatch, spoil):
    search = agent._search_and_refine

    def search_and_spoil(rule, task, tolerance):
        solution = yield from search(rule, task, tolerance)
        return solution if tolerance == task.tolerance else spoil(solution)

    monkeypatch.setattr(agent, "_search_and_refine", search_and_spoil)


def list_missed_ties(result):
    assert result.passed, result.verdict
    return [notice for notice in result.notices if notice.name == "mechanism-caveat"]


def read_verdict(result):
    return result.price_choice, list_missed_ties(result)


class TestTheJudge:
    @pytest.mark.parametrize("search", SEARCHES)
    def test_it_does_not_believe_that_the_agents_took_the_smallest_price(self, monkeypatch, search):
        skip_choice(monkeypatch, NEAREST_ZERO, 35)
        result = run(full_plant(), search)
        choice, notices = read_verdict(result)
        assert (choice, len(notices)) == (UNDECIDED, 1)
        assert [check.text for check in result.checks if check.name == "prices"] == [UNDECIDED]

    def test_the_notice_has_the_worst_price_for_a_unit_of_energy_and_its_time(self, monkeypatch):
        skip_choice(monkeypatch, NEAREST_ZERO, [[15, 20]])  # for half an hour
        problem = full_plant(periods=2, hours=0.5, start="2026-01-05T18:00")
        (notice,) = list_missed_ties(run(problem))
        assert "the limit balance has the price 40 at 18:30, and could have 20." in notice

    @pytest.mark.parametrize(("price", "choice"), [(20.19, NEAREST_ZERO), (20.21, UNDECIDED)])
    def test_a_price_may_be_off_by_a_hundredth_of_itself(self, monkeypatch, price, choice):
        skip_choice(monkeypatch, UNDECIDED if choice == NEAREST_ZERO else NEAREST_ZERO, price)
        assert run(full_plant()).price_choice == choice

    @pytest.mark.parametrize(("price", "choice"), [(0.99, NEAREST_ZERO), (1.01, UNDECIDED)])
    def test_a_price_may_be_off_by_a_thousandth_of_the_largest(self, monkeypatch, price, choice):
        # The dear plant sets the price in the first hour. In the second, the free one is exactly full.
        devices = {0: plant(0, 100), 1: plant(1000, 100), 2: load([150, 100])}
        skip_choice(monkeypatch, NEAREST_ZERO, [[1000, price]])
        assert run(Problem(devices, {"periods": 2, "limits": BALANCE}, [])).price_choice == choice

    @pytest.mark.parametrize(("prices", "choice"), [((6, 12), NEAREST_ZERO), ((15, 7.5), UNDECIDED)])
    def test_the_norm_is_the_sum_of_squares_of_the_limits_as_written(self, monkeypatch, prices, choice):
        # The dear plant makes balance + 2 line = 30. The point of that line nearest to zero is (6, 12).
        devices = {0: plant(0, 100), 1: [load(150), plant(30, 100)]}
        limits = BALANCE | {"line": {"upper": 200, "coefficients": {1: 2}}}
        skip_choice(monkeypatch, NEAREST_ZERO, [[price] for price in prices])
        assert run(Problem(devices, {"limits": limits}, [])).price_choice == choice

    @pytest.mark.parametrize("claim", [NEAREST_ZERO, UNDECIDED])
    @pytest.mark.parametrize("solved", [0, 1], ids=["the first fails", "the second fails"])
    def test_the_agents_word_stands_if_a_program_has_no_solution(self, monkeypatch, claim, solved):
        prepare = tied_prices.prepare_conic_solver

        def prepare_failure(*problem):
            solve, statuses = prepare(*problem), iter(["Solved"] * solved + ["NumericalError"])
            return lambda linear: solve(linear)._replace(status=next(statuses))

        monkeypatch.setattr(tied_prices, "prepare_conic_solver", prepare_failure)
        skip_choice(monkeypatch, claim, 35)
        assert read_verdict(run(full_plant())) == (claim, [])

    @pytest.mark.parametrize(("solves", "choice"), [(True, UNDECIDED), (False, NEAREST_ZERO)])
    def test_it_seeks_a_missing_optimum_in_another_unit_of_money(self, monkeypatch, solves, choice):
        solve = ConvexPlanner.solve_optimum

        def fail_with_turnover(self, turnover=None):
            return solve(self) if solves and turnover is None else None

        monkeypatch.setattr(ConvexPlanner, "solve_optimum", fail_with_turnover)
        skip_choice(monkeypatch, NEAREST_ZERO, 35)
        assert run(full_plant()).price_choice == choice

    def test_a_price_that_is_only_inaccurate_is_no_missed_tie(self, monkeypatch):
        skip_choice(monkeypatch, NEAREST_ZERO, 30.5)
        result = run(merit_order(spare=0.001))
        (sentence,) = list_coarse_answers(result)
        assert (result.price_choice, "is off by" in sentence) == (NEAREST_ZERO, True)

    @pytest.mark.parametrize(("price", "choice"), [(8, NEAREST_ZERO), (12, UNDECIDED)])
    def test_the_tip_of_a_cone_supports_only_some_prices(self, monkeypatch, price, choice):
        # The buyer gains 10 x - 2 |x|, so it stays idle only at prices from 8.
        cvxpy = pytest.importorskip("cvxpy")
        x = cvxpy.Variable(2)
        buyer = vicinal.program(x[:1], -10 * x[0] + 2 * cvxpy.norm(x), [x >= 0, x <= 10])
        skip_choice(monkeypatch, NEAREST_ZERO, price)
        result = run(Problem({0: buyer, 1: plant(20, 10)}, {"limits": BALANCE}, []), "admm")
        assert result.price_choice == choice
        assert all("could have 8." in notice for notice in list_missed_ties(result))

    @pytest.mark.parametrize(("price", "choice"), [(3, NEAREST_ZERO), (12, UNDECIDED)])
    def test_the_tip_of_an_exponential_cone_supports_only_some_prices(self, monkeypatch, price, choice):
        # The buyer gains 4 x + x log(y / x) - y. That is at most 3 x, for y = x.
        cvxpy = pytest.importorskip("cvxpy")
        x, y = cvxpy.Variable(1), cvxpy.Variable(1)
        buyer = vicinal.program(x, cvxpy.sum(cvxpy.rel_entr(x, y) + y - 4 * x), [x <= 10, y <= 20])
        skip_choice(monkeypatch, NEAREST_ZERO, price)
        result = run(Problem({0: buyer, 1: plant(20, 10)}, {"limits": BALANCE}, []), "admm")
        assert result.price_choice == choice
        assert all("could have 3." in notice for notice in list_missed_ties(result))

    def test_a_cone_with_room_supports_no_other_price(self):
        # The buyer takes the plant's 5 of the 10 that it could, so the price is its value.
        cvxpy = pytest.importorskip("cvxpy")
        x = cvxpy.Variable(1)
        buyer = vicinal.program(x, -30 * x[0], [cvxpy.SOC(cvxpy.Constant(10), x)])
        problem = Problem({0: buyer, 1: plant(20, 5)}, {"limits": BALANCE}, [30])
        result = run(problem, "admm")
        assert (is_right(result, problem), read_verdict(result)) == (True, (NEAREST_ZERO, []))

    def test_a_device_without_a_choice_does_not_make_it_doubt_a_right_run(self):
        # The van charges all the time. Both limits keep the car out of three hours, and share the difference
        # between those tariffs and the 4000 that it pays instead.
        car = {"device": "vehicle", "power": 10_000, "energy": 30_000}
        house, van = load([10_000, 10_000, 0, 0, 10_000, 0]), car | {"energy": 60_000, "quadratic": 0.01}
        limits = {"cable": {"upper": 20_000}, "branch": {"upper": 10_000, "agents": [0, 1]}}
        environment = {"periods": 6, "tariff": [1000, 1000, 2000, 4000, 3000, 1000], "limits": limits}
        problem = Problem({0: car, 2: van, 1: house}, environment, [1500, 1500, 0, 0, 500, 0] * 2)
        result = run(problem)
        assert (is_right(result, problem), read_verdict(result)) == (True, (NEAREST_ZERO, []))

    def test_the_advice_cures_a_miss_under_a_loose_tolerance(self, earlier_accuracy):
        problem = full_plant(dear=22)
        (notice,) = list_missed_ties(run(problem, overrides={"stopping.tolerance": 1e-3}))
        assert notice.endswith("set stopping.tolerance = 1e-06")
        assert is_right(run(problem, overrides={"stopping.tolerance": 1e-6}), problem)

    def test_an_earlier_run_passes_its_check_although_it_has_missed_a_tie(
        self, monkeypatch, earlier_accuracy
    ):
        with monkeypatch.context() as earlier:
            weaken_search(earlier, resolves_ties=False)
            earlier.setattr(tied_prices._SupportingPrices, "find_nearest", lambda self, point: None)
            stored = run(idle_hour(), lockstep=True, out="earlier", plot=False)
        assert (read_verdict(stored), min(list_prices(stored)) < -100) == ((NEAREST_ZERO, []), True)
        meta = Path(stored.run_dir, "meta.json")
        content = json.loads(meta.read_text())
        content["versions"]["vicinal"] = "0.19.0"
        meta.write_text(json.dumps(content))
        assert main(["check", str(meta.parent)]) == 0

    def test_a_missed_tie_that_version_0_20_has_stored_is_no_coarse_answer(self, monkeypatch):
        skip_choice(monkeypatch, NEAREST_ZERO, 35)
        path = Path(run(full_plant(), lockstep=True, out="earlier", plot=False).run_dir, "result.json")
        content = json.loads(path.read_text())
        content["coarse_answers"] = [content.pop("missed_tie")]
        path.write_text(json.dumps(content))
        assert "accuracy" not in [check.name for check in vicinal.open_run(path.parent).checks]


class TestTheAgents:
    @pytest.mark.parametrize(
        ("build", "search"),
        [
            (free_wind, "newton"),
            (idle_hour, "newton"),
            (idle_hour_beside_a_curved_cost, "newton"),
            (idle_hour_beside_a_tie, "working-set"),
            (calm_hour, "working-set"),
            (three_curved_ties, "newton"),
            (small_idle_buyer, "newton"),
            (small_idle_buyer, "admm"),
        ],
    )
    def test_they_take_the_smallest_prices(self, build, search):
        result = run(build(), search)
        assert list_prices(result) == pytest.approx(build().prices, rel=1e-3, abs=1e-3)
        assert read_verdict(result) == (NEAREST_ZERO, [])

    def test_the_residual_of_a_search_does_not_rule_out_a_long_move(self):
        # A ramp ties the two hours' prices. The line 3 is full in the first.
        devices = {
            0: [*town([40_000, 20_000]), plant(20, 200_000, quadratic=2e-5, ramp=20_000)],
            1: [*town([40_000, 0]), plant(20, 200_000, quadratic=1e-4)],
            2: town([10_000, 0]),
            3: [*town([30_000, 0]), plant(0, [20_000, 40_000])],
        }
        lines = [
            (500_000, -3 / 8, -1 / 24, -1 / 24, 11 / 24),
            (100_000, -3 / 8, 7 / 24, 7 / 24, -5 / 24),
            (20_000, 1 / 4, -3 / 4, 1 / 4, 1 / 4),
            (20_000, 1 / 8, -5 / 24, -5 / 24, 7 / 24),
        ]
        result = run_on_grid([(0, 3), (0, 2), (1, 2), (2, 3)], devices, lines, "newton")
        assert result.limit_prices["balance"] == pytest.approx([39.8, 0], abs=0.04)
        assert read_verdict(result) == (NEAREST_ZERO, [])

    def test_an_idle_plant_that_the_working_set_leaves_near_its_bound_pins_no_price(self):
        # In the second hour, wind and the cheap plant are full. That plant's marginal cost is 20 + 0.2 * 20.
        devices = {
            0: [*town([10, 20]), plant(20, 20, quadratic=0.1)],
            1: town([30, 20]),
            2: [*town([30, 0]), plant(0, [50, 30])],
            3: [*town([50, 10]), plant(50, 20, quadratic=0.1)],
        }
        rows = [(500, -9, 11, 3, -5), (20, -9, -5, 3, 11), (500, -3, -7, 9, 1), (20, 3, -1, -9, 7)]
        lines = [(rating, *(factor / 24 for factor in factors)) for rating, *factors in rows]
        result = run_on_grid([(0, 1), (0, 3), (1, 2), (2, 3)], devices, lines, "working-set")
        assert result.limit_prices["balance"][1] == pytest.approx(24, rel=1e-2)
        assert result.price_choice == NEAREST_ZERO

    @pytest.mark.parametrize("search", [None, "admm"])
    def test_with_cones_they_stay_among_the_supporting_prices(self, search):
        # The plant is full in the first hour. In the second, the buyer would buy at any price below 10.
        cvxpy = pytest.importorskip("cvxpy")
        x = cvxpy.Variable(2, nonneg=True)
        buyer = vicinal.program(x, -30 * x[0] - 10 * x[1], [cvxpy.SOC(cvxpy.Constant(10), x), x <= 20])
        devices = {0: buyer, 1: plant(20, 20), 2: load([10, 0])}
        result = run(Problem(devices, {"periods": 2, "limits": BALANCE}, []), search)
        assert list_prices(result) == pytest.approx([20, 10], rel=1e-2)
        assert read_verdict(result) == (NEAREST_ZERO, [])

    @pytest.mark.parametrize("search", SEARCHES)
    @pytest.mark.parametrize("build", [three_buses, merit_order])
    def test_a_run_without_a_tie_keeps_its_bits_and_rounds(self, earlier_accuracy, request, build, search):
        now = run(build(), search)
        request.getfixturevalue("earlier_choice")
        before = run(build(), search)
        for key in ("rounds", "allocation", "limit_prices", "taxes"):
            assert getattr(now, key) == getattr(before, key)


@pytest.mark.usefixtures("earlier_accuracy")  # a finer first search would leave nothing to do here
class TestTheSecondSearch:
    def test_max_rounds_holds_for_each_search(self):
        # The first search takes 5 steps, and the second 7.
        result = run(free_wind(), overrides={"stopping.max_rounds": 7})
        assert (result.steps, read_verdict(result)) == (12, (NEAREST_ZERO, []))

    def test_the_notice_names_max_rounds_if_that_has_ended_it(self):
        result = run(free_wind(), overrides={"stopping.max_rounds": 6})
        choice, (notice,) = read_verdict(result)
        assert (result.steps, result.price_rule, choice) == (5 + 6, "newton", UNDECIDED)
        assert "raise stopping.max_rounds" in notice

    @pytest.mark.parametrize("flaw", ["stalls", "overfills", "is full"])
    def test_the_first_result_stands_if_it_fails(self, monkeypatch, flaw):
        def spoil(solution):
            if flaw == "is full":
                raise WorkingSetFull
            if flaw == "overfills":
                return replace(solution, overfills=True)
            return replace(solution, status="stalled", price_choice=None)

        spoil_second_search(monkeypatch, spoil)
        result = run(free_wind(), overrides={"stopping.max_rounds": 20})
        choice, (notice,) = read_verdict(result)
        assert (choice, round(result.limit_prices["line"][0])) == (UNDECIDED, 293)
        assert "max_rounds" not in notice


@pytest.mark.processes
@pytest.mark.extended("starts other programs")
async def test_processes_give_the_bits_of_lockstep_if_the_root_crashes_in_the_second_search(
    monkeypatch, tmp_path
):
    # This tolerance needs a second search, from round 132 to 183. The root is the agent with the smallest id.
    call = {"overrides": {"stopping.tolerance": 1e-9}, "lockstep": True, "out": "calm", "plot": False}
    expected = await asyncio.to_thread(run, free_wind(), **call)
    assert (expected.steps, expected.price_choice) == (7 + 8, NEAREST_ZERO)
    spy = Spy(monkeypatch)
    spy.hold("wind", 140, tmp_path)
    recovery = ("recovery.restart=true", "recovery.durable=snapshot")
    async with Live("calm/scenario.json", *recovery, out=tmp_path / "crash") as live:
        await live.until(lambda: live.progress.get("town", {}).get("round", 0) >= 139, "the root waits")
        os.kill(spy.pid_of("town"), signal.SIGKILL)
        spy.let_go()
        result = await live.result()
    assert (result.mode, result.passed, result.restarts) == ("processes", True, 1)
    for key in ("allocation", "limit_prices", "taxes", "steps", "price_choice"):
        assert getattr(result, key) == getattr(expected, key)
    reports = map(json.loads, (tmp_path / "crash/accounts.jsonl").read_text().splitlines())
    assert max(report["replayed"] for report in reports) == pytest.approx(140, abs=2)
