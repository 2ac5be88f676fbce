"""Rounding decides nothing if the bounds or the wishes add up to a capacity."""

import math
import re

import networkx as nx
import numpy as np
import pytest

import vicinal

FACTORS = (0.1, 1.1)


def divide(utilities, capacities, **environment):
    problem = {"utilities": dict(enumerate(utilities)), "capacities": capacities, "environment": environment}
    return vicinal.run(nx.path_graph(len(utilities)), "private-goods", **problem, lockstep=True, out=False)


def test_ceilings_that_add_up_to_the_capacity_leave_the_good_free():
    utilities = [{"family": "log", "w": [k + 1, 1], "ceiling": [x, 5]} for k, x in enumerate([1.1, 2.2, 4.4])]
    result = divide(utilities, [7.7, 20], at_most=True)
    assert (result.passed, result.prices[0]) == (True, [0, 0])
    assert list(result.taxes.values()) == pytest.approx([0, 0, 0], abs=1e-6)


def test_floors_that_add_up_to_the_capacity_are_refused():
    utilities = [{"family": "log", "w": [k + 1, 1], "floor": [x, 0]} for k, x in enumerate([0.7, 0.1, 0.1])]
    with pytest.raises(vicinal.ScenarioError, match="the bounds fix every share of good 0"):
        divide(utilities, [0.9, 10])


def solve_in_unit(factor, kind, key, at_most, bounds, weights):
    """Return the shares in whole numbers and the taxes, or the refusal without its numbers."""

    def scale(number):
        return round(float(number) * factor, 9)  # as a user would type it

    goods = 2 if kind == "two goods" else 1
    other = {"floor": 0, "ceiling": scale(50)}[key]
    utilities = [{key: [scale(bound), other][:goods]} for bound in bounds]
    for utility, w in zip(utilities, weights.tolist(), strict=True):
        if kind == "quadratic":
            utility |= {"theta": -0.5 / factor**2, "sigma": (10 + w) / factor}
        else:
            utility |= {"family": "log", "w": [w, 1] if goods == 2 else w, "s": factor}
    try:
        result = divide(utilities, [scale(bounds.sum()), scale(12)][:goods], at_most=at_most)
    except vicinal.ScenarioError as error:
        return re.sub(r"\d[\d.]*", "N", str(error))
    assert result.passed, result.verdict
    return [*(np.ravel([*result.allocation.values()]) / factor), *result.taxes.values()]


@pytest.mark.extended(but=["0-two goods-ceiling-True", "0-two goods-floor-False"])
@pytest.mark.parametrize("at_most", [False, True])
@pytest.mark.parametrize("key", ["floor", "ceiling"])
@pytest.mark.parametrize("kind", ["quadratic", "one good", "two goods"])
@pytest.mark.parametrize("seed", range(4))
def test_a_scaled_problem_gets_the_scaled_answer_or_the_same_refusal(seed, kind, key, at_most):
    rng = np.random.default_rng(seed)
    while True:  # draw bounds whose sum is rounded in both units
        bounds, weights = rng.integers(1, 9, (2, 3))
        sums = [(sum(round(x * f, 9) for x in bounds.tolist()), round(bounds.sum() * f, 9)) for f in FACTORS]
        if all(total != capacity for total, capacity in sums):
            break
    whole, *scaled = (solve_in_unit(f, kind, key, at_most, bounds, weights) for f in (1, *FACTORS))
    for answer in scaled:
        assert answer == (whole if isinstance(whole, str) else pytest.approx(whole, rel=1e-4, abs=1e-4))


@pytest.mark.extended(but=["1e-05"])
@pytest.mark.parametrize("room", [0, 1e-8, 1e-7, 1e-6, 3e-6, 1e-5, 3e-5, 1e-4])
def test_a_capacity_just_above_all_wishes_gives_each_its_wish(room):
    def utility(x, y):
        return -((x - 3) ** 2) - (y - 6) ** 2 - 0.5 * (x - 3) * (y - 6)

    result = divide([utility] * 3, [9 * (1 + room), 18 * (1 + room)], at_most=True)
    assert (result.passed, result.prices[0]) == (True, [0, 0])
    assert result.allocation[0] == pytest.approx([3, 6], rel=1e-7)


def test_a_good_that_is_nearly_used_up_is_free_beside_a_scarce_one():
    result = divide([lambda x, y: math.log(y) - (x - 3) ** 2] * 3, [9.00003, 6], at_most=True)
    assert result.passed
    assert [*result.allocation[0], *result.prices[0]] == pytest.approx([3, 2, 0, 0.5], rel=1e-7)


@pytest.mark.parametrize("capacity", [6, 5.7])
def test_a_constant_in_the_utilities_fails_no_right_answer(capacity):
    utilities = [lambda x, y, w=w: 1e4 - max(w - x, 0) ** 2 - max(w - y, 0) ** 2 for w in (1, 2, 3)]
    result = divide(utilities, [capacity, capacity], at_most=True)
    assert result.passed, result.verdict
    right = np.array([1, 2, 3]) - (6 - capacity) / 3
    assert [x for x, _ in result.allocation.values()] == pytest.approx(right, rel=1e-4)
