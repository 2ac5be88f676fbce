"""Test prices beside limits and devices that are nearly full, where the tolerance alone lets wrong ones pass.

Each problem is built from its prices, so no expected number comes from a solver.
"""

import json
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import cvxpy
import numpy as np
import pytest

import vicinal
from tests.mechanisms.coarse import list_coarse_answers
from tests.runner.launch.stage import strike_in_rounds
from vicinal.mechanisms.convex._evaluation import nearest_optimum
from vicinal.mechanisms.convex._protocol import agent, newton, price_search
from vicinal.mechanisms.convex._protocol.convex_program import ConvexProgram
from vicinal.mechanisms.convex._protocol.price_search import WorkingSetFull
from vicinal.mechanisms.convex._protocol.smallest_prices import NEAREST_ZERO

SETTLING = ["newton", "working-set"]
SEARCHES = [*SETTLING, "admm"]
BALANCE = {"balance": {"equal": 0}}


class Problem(NamedTuple):
    """Devices and an environment, with the right prices of its limits, one after the other."""

    devices: dict
    environment: dict
    prices: list


def plant(cost, high, **more):
    return {"device": "generator", "linear": cost, "high": high, **more}


def load(power):
    return {"device": "load", "power": power}


def three_buses(room=0.01):
    """The first line is full, so the town's next unit comes from the city, for 10 + 40."""
    devices = {"plant": plant(10, 500), "town": load(20), "city": [load(5000), plant(50, 8000)]}
    first, second = {"upper": 100, "agents": ["town", "city"]}, {"upper": 80 + room, "agents": ["city"]}
    return Problem(devices, {"limits": BALANCE | {"first": first, "second": second}}, [10, 40, 0])


def merit_order(spare=0.02, large=5000):
    """The second plant has capacity to ``spare``, so its cost is the price."""
    devices = {"large": plant(20, large), "second": plant(30, 100), "peak": plant(90, 100)}
    return Problem(devices | {"town": load(large + 100 - spare)}, {"limits": BALANCE}, [30])


def barely_used_hour(rest=0.001):
    """The cars need the ``rest`` in the third hour, so the prices raise the first two tariffs to its 0.3."""
    car = {"device": "vehicle", "power": 22}
    devices = {"car": car | {"energy": 30}, "van": car | {"energy": 30 + rest}, "works": load(970)}
    environment = {"periods": 4, "tariff": [0.1, 0.2, 0.3, 0.4], "limits": {"cable": {"upper": 1000}}}
    return Problem(devices, environment, [0.2, 0.1, 0, 0])


def tie(quadratic=0.05, line=None, large=5000):
    """Two plants are full. Prices from the second one's last marginal cost up to 60 support that."""
    second = plant(30, 100, quadratic=quadratic)
    devices = {"large": plant(20, large), "second": second, "peak": plant(60, 100), "town": load(large + 100)}
    limits = BALANCE | ({"line": line} if line else {})
    return Problem(devices, {"limits": limits}, [30 + 200 * quadratic, 0][: len(limits)])


def street_in_two_units():
    """The cable has room, and so has a further limit, which is in W instead of kW."""
    car = {"device": "vehicle", "power": 11}
    devices = {
        "a": car | {"energy": 5},
        "b": car | {"energy": 7, "quadratic": 0.01},
        "c": car | {"energy": 7},
    }
    devices["house"] = load([1.9, 4.2, 3.3, 1.4, 2.7, 2.9, 1.6, 3.9])
    limits = {"cable": {"upper": 20.5}, "garage": {"upper": 25_500, "coefficients": {"a": 1000, "b": 1000}}}
    tariff = [0.31, 0.19, 0.1, 0.39, 0.19, 0.19, 0.37, 0.28]
    return Problem(devices, {"periods": 8, "tariff": tariff, "limits": limits}, [0] * 16)


def shedding():
    """The third plant is 0.01 below its capacity, so its cost is the price."""
    devices = {"a": plant(10, 70), "b": plant(13, 140), "c": plant(15, 90)}
    return Problem(devices | {"town": [load(299.99), plant(10_000, 300)]}, {"limits": BALANCE}, [15])


def log_buyer(weight, size, high):
    """A model with cones. At the price p it buys ``weight / p - size``."""
    use = cvxpy.Variable(len(weight))
    return vicinal.program(use, -np.array(weight) @ cvxpy.log(1 + use / size), [use >= 0, use <= high])


def add_cones(problem, size):
    """Add a buyer with cones, and a free plant. At the right price, the buyer takes all of its output."""
    buyer = log_buyer([2 * problem.prices[0] * size], size, 10 * size)
    return problem._replace(devices=problem.devices | {"zb": buyer, "za": plant(0, size)})


def run(problem, search="newton", overrides=None, **options):
    *others, last = problem.devices
    return vicinal.run(
        {last: others},
        {"name": "clearing", "prices": search},
        utilities=problem.devices,
        environment=problem.environment,
        overrides=overrides or {},
        **(options or {"lockstep": True, "out": False}),
    )


def list_prices(result):
    return [price for name in sorted(result.limit_prices) for price in result.limit_prices[name]]


def is_right(result, problem):
    """Return whether each price is within 0.1 % of its own size, or of the largest if it should be 0."""
    right = np.array(problem.prices)
    sizes = np.where(right == 0, right.max(), right)
    return bool((np.abs(list_prices(result) - right) <= 1e-3 * sizes).all())


def follow_advice(problem, search, sentence):
    return run(problem, search, {"stopping.tolerance": float(sentence.rpartition("= ")[2])})


@pytest.mark.parametrize(("dear", "room"), [(1000, 0.01), (3000, 0.01), (3000, 2)])
def test_a_cheap_towns_price_is_not_held_against_that_of_a_dear_city(dear, room):
    """The first line has room, so the town pays the plant's 10. Only the city is behind the full one."""
    devices = {"plant": plant(10, 5000), "town": load(20), "city": [load(1000), plant(dear, 5000)]}
    first, second = {"upper": 150 + room, "agents": ["town", "city"]}, {"upper": 130, "agents": ["city"]}
    problem = Problem(devices, {"limits": BALANCE | {"first": first, "second": second}}, [10, 0, dear - 10])
    result = run(problem)
    if sentences := list_coarse_answers(result):
        result = follow_advice(problem, "newton", sentences[0])
    assert not list_coarse_answers(result)
    assert sum(list_prices(result)[:2]) == pytest.approx(10, rel=1e-3)


class TestTheSearch:
    @pytest.mark.parametrize("search", SETTLING)
    @pytest.mark.parametrize("build", [three_buses, merit_order, barely_used_hour, tie])
    def test_prices_beside_a_bound_are_right(self, build, search):
        result = run(build(), search)
        assert is_right(result, build()), result.limit_prices
        assert (list_coarse_answers(result), result.price_choice) == ([], NEAREST_ZERO)

    @pytest.mark.extended(but=["0", "1", "6"])
    @pytest.mark.parametrize("seed", range(36))
    def test_seeded_prices_are_right(self, seed):
        rng = np.random.default_rng(seed)
        room, large = 10 ** rng.uniform(-3, 0), round(10 ** rng.uniform(2, 4))
        tied = tie(room / 10, large=large)
        problem = [three_buses(room), merit_order(room, large), barely_used_hour(room), tied][seed % 4]
        search = SEARCHES[seed % 3]
        result = run(problem, search)
        if problem is tied:  # any price up to the idle plant's cost is valid
            problem = tied._replace(prices=np.clip(list_prices(result), tied.prices, 60))
        assert (result.passed, is_right(result, problem)) == (True, True)

    @pytest.mark.extended(but=["0-0.001-line0", "0-0.001-line1"])
    @pytest.mark.parametrize("line", [{"agents": ["town"]}, {"agents": ["second", "peak", "town"]}])
    @pytest.mark.parametrize("room", [0.001, 0.003])
    @pytest.mark.parametrize("quadratic", [0, 0.05])
    def test_a_line_with_room_beside_a_tie_has_the_price_zero_exactly(self, quadratic, room, line):
        flow = 5100 if line["agents"] == ["town"] else 5000
        problem = tie(quadratic, line | {"upper": flow + room})
        result = run(problem)
        assert is_right(result, problem), result.limit_prices
        assert result.limit_prices["line"] == [0]

    def test_a_town_beside_a_nearly_full_line_pays_nothing_for_it(self):
        assert run(three_buses()).limit_prices["second"] == [0]

    @pytest.mark.parametrize("search", SETTLING)
    @pytest.mark.parametrize(
        "problem",
        [
            three_buses(room=20),
            merit_order(spare=50, large=200),
            merit_order(spare=50, large=200)._replace(
                environment={"limits": BALANCE | {"mega": {"upper": 1e-3, "coefficients": {"town": 1e-6}}}}
            ),
            street_in_two_units(),
            Problem({"a": plant(20, 50), "b": plant(30, 1e7), "town": load(80)}, {"limits": BALANCE}, [30]),
        ],
        ids=["line", "plant", "a large unit", "a small unit", "wide bound"],
    )
    def test_a_run_with_ample_room_takes_few_more_steps(self, request, problem, search):
        now = run(problem, search)
        request.getfixturevalue("earlier_search")
        before = run(problem, search)
        assert list_coarse_answers(now) == []
        assert before.steps <= now.steps <= before.steps + 5

    def test_admm_with_cones_ends_at_the_noise_of_its_solvers(self):
        # Without that end, it takes about 180 rounds.
        weights, cable = np.array([[2.0, 4.0], [5.0, 3.0]]), np.array([4.0, 5.0])
        devices = {name: log_buyer(weight, 1, cable) for name, weight in zip("ab", weights, strict=True)}
        environment = {"periods": 2, "tariff": 0, "limits": {"cable": {"upper": cable.tolist()}}}
        result = run(Problem(devices, environment, []), "admm")
        assert result.passed
        assert list_prices(result) == pytest.approx(weights.sum(0) / (cable + 2), rel=1e-5)
        assert result.rounds < 160

    @pytest.mark.extended("takes 400 steps")
    def test_admm_with_cones_goes_on_through_noise_while_its_prices_move(self):
        problem = add_cones(three_buses(0.0003), 20)
        result = run(problem, "admm")
        assert (result.passed, is_right(result, problem)) == (True, True)

    @pytest.mark.extended(but=["line and cones"])
    @pytest.mark.parametrize(
        "problem",
        [
            add_cones(three_buses(0.0015), 0.9),
            three_buses(0.005),
            add_cones(merit_order(0.00025), 0.12),
            barely_used_hour(0.0004),
        ],
        ids=["line and cones", "line", "plant and cones", "hour"],
    )
    def test_admm_follows_prices_that_drift_to_their_end(self, problem):
        result = run(problem, "admm")
        assert (result.passed, is_right(result, problem)) == (True, True), result.limit_prices

    def test_it_takes_at_most_eight_more_steps(self, monkeypatch):
        monkeypatch.setattr(price_search, "_must_settle", lambda task, state: False)
        steps = run(merit_order()).steps
        monkeypatch.setattr(price_search, "_must_settle", lambda task, state: True)
        result = run(merit_order())
        assert (result.passed, result.steps) == (True, steps + 8)

    @pytest.mark.parametrize("failure", [FloatingPointError, WorkingSetFull])
    def test_the_last_optimal_state_stands_if_a_further_step_fails(self, monkeypatch, failure):
        run_corrector = newton._InteriorPoint.run_corrector

        def fail_once_optimal(self):
            if self.is_optimal:
                raise failure
            yield from run_corrector(self)

        monkeypatch.setattr(newton._InteriorPoint, "run_corrector", fail_once_optimal)
        result = run(merit_order())
        assert result.limit_prices["balance"] == pytest.approx([30.16], abs=0.01)
        assert len(list_coarse_answers(result)) == 1

    def test_a_later_state_that_is_not_optimal_does_not_replace_the_last_optimal_one(self, monkeypatch):
        run_predictor, optimal_steps = newton._InteriorPoint.run_predictor, []

        def spoil_once_optimal(self, step):
            state = yield from run_predictor(self, step)
            if optimal_steps and step > optimal_steps[0]:
                return replace(state, status="stalled", price=2 * state.price)
            if state.status == "optimal":
                optimal_steps.append(step)
            return state

        monkeypatch.setattr(newton._InteriorPoint, "run_predictor", spoil_once_optimal)
        result = run(merit_order())
        assert (len(list_coarse_answers(result)), result.steps) == (1, optimal_steps[0] + 8)
        assert result.limit_prices["balance"] == pytest.approx([30.16], abs=0.01)

    def test_a_search_that_has_to_go_on_settles_with_the_margin_of_the_released_run(self, earlier_accuracy):
        # Without the margin it ends a step sooner, and the stores of version 0.19 do not replay.
        release = Path(__file__).parents[2] / "released/8b1a1265"
        stored = json.loads((release / "runs/merit/result.json").read_text())
        result = vicinal.run(release / "inputs/merit.toml", lockstep=True, out=False)
        assert (result.steps, result.rounds) == (stored["steps"], stored["rounds"])
        assert result.limit_prices["balance"] == pytest.approx([30], rel=1e-3 / 30)

    @pytest.mark.extended("masks its sums")
    @pytest.mark.parametrize(
        "problem",
        [three_buses(0.005), three_buses(0.1), merit_order(), barely_used_hour(), tie(), shedding()],
    )
    def test_masked_sums_give_right_prices_or_fail(self, problem):
        ring = list(zip(problem.devices, np.roll(list(problem.devices), 1).tolist(), strict=True))
        settings = {"overrides": {"privacy.sums": "masked"}, "lockstep": True, "out": False}
        result = vicinal.run(
            ring, "clearing", utilities=problem.devices, environment=problem.environment, **settings
        )
        assert list_coarse_answers(result) or is_right(result, problem), result.limit_prices

    @pytest.mark.processes
    @pytest.mark.extended("starts other programs")
    def test_processes_give_the_bits_of_lockstep_also_if_the_root_crashes(self, monkeypatch):
        strike_in_rounds(monkeypatch)
        # This run takes further steps, and further proposals. The root is the agent with the smallest id.
        problem = tie(line={"upper": 5000.001, "agents": ["second", "peak", "town"]})
        crash = {"event": [{"kind": "crash", "agents": ["large"], "at": 20, "down": 0.1}]}
        expected = run(problem)
        for overrides, restarts in (({}, 0), ({"faults": crash, "recovery.restart": True}, 1)):
            result = run(problem, overrides=overrides, plot=False)
            assert (result.mode, result.passed, result.restarts) == ("processes", True, restarts)
            for key in ("allocation", "limit_prices", "taxes", "steps"):
                assert getattr(result, key) == getattr(expected, key)


def plant_prices(monkeypatch, prices):
    """Let the agents end with these prices, whatever they have found."""

    def choose(task, solution):
        yield from ()
        return replace(solution, price=np.reshape(prices, solution.price.shape) * 1.0)

    monkeypatch.setattr(agent, "_choose_prices", choose)


class TestTheJudge:
    @pytest.mark.parametrize("search", SEARCHES)
    @pytest.mark.parametrize(
        ("problem", "wrong"),
        [
            (three_buses(0.005), [10, 39.8, 0.2]),
            (merit_order(), [30.1]),
            (barely_used_hour(), [0.199, 0.099, 0, 0]),
            (tie(), [39.8]),
        ],
        ids=["line", "plant", "hour", "tie"],
    )
    def test_a_planted_price_fails(self, monkeypatch, problem, wrong, search):
        plant_prices(monkeypatch, wrong)
        sentences = list_coarse_answers(run(problem, search))
        assert sentences
        assert all("price of the limit" in sentence for sentence in sentences)

    @pytest.mark.parametrize("search", SEARCHES)
    def test_a_limit_with_room_may_have_no_price_even_if_no_other_has_one(self, monkeypatch, search):
        # The car's need fills the cheap hour but for 1 Wh. At any price up to 0.1 it would still charge then.
        problem = barely_used_hour()._replace(
            devices={"car": {"device": "vehicle", "energy": 29.999, "power": 29.999}, "works": load(970)}
        )
        assert list_coarse_answers(run(problem, search)) == []
        plant_prices(monkeypatch, [0.02, 0, 0, 0])
        (sentence,) = list_coarse_answers(run(problem, search))
        assert sentence.startswith("the price of the limit cable is off by ")
        assert float(sentence.split("off by ")[1].split(",")[0]) == pytest.approx(0.02, rel=0.01)
        assert "its own size is only 0. " in sentence

    def test_a_lines_unique_price_is_held_against_its_own_size(self, monkeypatch):
        # Both plants are marginal, so the line's price is 1020 - 1000. The error of 0.5 is 2.5 % of that, but
        # below 0.1 % of what the city pays for a unit.
        devices = {"plant": plant(1000, 500), "city": [load(200), plant(1020, 200)]}
        devices["works"] = [load(100_000), plant(900, 100_000)]  # its turnover lets the checks pass
        limits = BALANCE | {"line": {"upper": 100, "agents": ["city"]}}
        problem = Problem(devices, {"limits": limits}, [1000, 20])
        assert list_coarse_answers(run(problem)) == []
        plant_prices(monkeypatch, [1000, 20.5])
        (sentence,) = list_coarse_answers(run(problem))
        assert sentence.startswith("the unique price of the limit line is off by 0.5,")
        assert "its own size is only 20. " in sentence

    @pytest.mark.parametrize("night", [2, 0.5, 0.25])
    def test_a_cheap_period_is_held_against_its_own_price(self, monkeypatch, night):
        # The error of 0.02 is 1 % of the night's price or more, but below 0.1 % of the day's.
        devices = {"cheap": plant(night, 100), "dear": plant(100, 5000), "town": load([99.99, 3000])}
        problem = Problem(devices, {"periods": 2, "limits": BALANCE}, [night, 100])
        plant_prices(monkeypatch, [night + 0.02, 100])
        (sentence,) = list_coarse_answers(run(problem))
        assert f"is off by 0.02, although its own size is only {night}. " in sentence

    def test_admm_goes_on_until_its_prices_are_right(self):
        result = run(shedding(), "admm")
        assert (result.passed, is_right(result, shedding())) == (True, True)

    @pytest.mark.extended("clears twice")
    @pytest.mark.parametrize("problem", [shedding(), three_buses(0.005)], ids=["plant", "line"])
    def test_unsettled_admm_fails_with_advice_that_works(self, earlier_search, problem):
        result = run(problem, "admm")
        (sentence,) = list_coarse_answers(result)
        assert not is_right(result, problem)
        cured = follow_advice(problem, "admm", sentence)
        assert (list_coarse_answers(cured), is_right(cured, problem)) == ([], True)

    @pytest.mark.parametrize("build", [three_buses, merit_order, barely_used_hour])
    def test_the_advice_cures_the_earlier_search_too(self, earlier_search, build):
        sentence, *_ = list_coarse_answers(run(build()))
        cured = follow_advice(build(), "newton", sentence)
        assert (list_coarse_answers(cured), is_right(cured, build())) == ([], True)

    def test_an_unsolved_program_leaves_the_test_of_free_shifts(self, monkeypatch):
        # The use z is from 0 to 1, and the optimum is between them. So only the optimal price supports it.
        nothing, bounds = np.zeros((0, 1)), np.array([[1.0], [-1.0]])
        program = ConvexProgram(
            P=np.zeros((1, 1)),
            q=np.array([-3.0]),
            r=0.0,
            A=nothing,
            b=np.zeros(0),
            G=bounds,
            h=np.array([1.0, 0.0]),
            U=np.ones((1, 1)),
            u=np.zeros(1),
        )
        optimum = nearest_optimum.AgentOptimum(program, np.array([0.5]), np.array([3.0]), np.zeros(2), 1.0)
        prepare = nearest_optimum.prepare_conic_solver

        def prepare_failure(*problem):
            return lambda linear: prepare(*problem)(linear)._replace(z=0 * linear, status="NumericalError")

        monkeypatch.setattr(nearest_optimum, "prepare_conic_solver", prepare_failure)
        assert optimum.measure_price_error(np.array([4.0]), negligible=0.0) == pytest.approx([1])
