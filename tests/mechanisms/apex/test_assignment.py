"""Compare assignments and VCG prices with a brute-force search over permutations."""

import itertools

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from vicinal.mechanisms.apex._protocol import optimal_assignment
from vicinal.mechanisms.apex._protocol.optimal_assignment import (
    solve_assignment,
    vcg_prices_for_columns,
    vcg_prices_for_rows,
)


def every(weights):
    n = len(weights)
    orders = list(itertools.permutations(range(n)))
    return orders, [sum(int(weights[i, j]) for i, j in enumerate(order)) for order in orders]


def best(weights):
    return max(every(weights)[1]) if len(weights) else 0


def without(weights, i, j):
    return np.delete(np.delete(weights, i, 0), j, 1)


sizes = st.tuples(st.integers(2, 5), st.sampled_from((1, 3, 10, 10**9)), st.integers(0, 10**6))


@pytest.mark.extended("tries many random examples")
@settings(max_examples=80)
@given(sizes)
def test_the_first_of_all_optimal_assignments_and_what_each_place_costs(drawn):
    """Test the optimal assignment and its VCG prices against enumeration, on weights with many ties."""
    n, high, seed = drawn
    rng = np.random.default_rng(seed)
    own, others = rng.integers(0, high, (n, n), endpoint=True), rng.integers(0, high, (n, n), endpoint=True)
    weights = own + others
    found = solve_assignment(weights)
    orders, sums = every(weights)
    assert tuple(found.column) == next(o for o, s in zip(orders, sums, strict=True) if s == max(sums))
    rows, columns = vcg_prices_for_rows(found.loss, others), vcg_prices_for_columns(found.loss, own)
    for i, j in itertools.product(range(n), repeat=2):
        rest = best(without(weights, i, j))
        assert found.loss[i, j] == max(sums) - rest
        lone, half = weights.copy(), weights.copy()
        lone[i], half[:, j] = others[i], own[:, j]
        assert rows[i, j] == best(lone) - others[i, j] - rest
        assert columns[i, j] == best(half) - own[i, j] - rest
    for i, j in enumerate(found.column):
        lone = weights.copy()
        lone[i] = others[i]
        # An agent's price equals the welfare that its presence costs the other agents.
        assert rows[i, j] == best(lone) - (max(sums) - own[i, j])
        # At these prices, the agent's assigned item maximises its value minus its payment.
        assert own[i, j] - rows[i, j] == max(own[i] - rows[i])


@pytest.mark.parametrize("high", [1, 3, 10**9])
def test_the_results_are_the_same_with_the_search_over_columns(high, monkeypatch):
    rng = np.random.default_rng(high)
    problems = []
    for columns in (1, 2, 3, 5, 8, 20):
        for places in (np.full(columns, 2), rng.integers(2, 4, columns)):
            weights = rng.integers(-high, high, (places.sum(), columns), endpoint=True)
            allowed = rng.random(weights.shape) < 0.6
            allowed[np.arange(places.sum()), np.arange(columns).repeat(places)] = True
            problems += [(weights, None, places), (weights, allowed, places, rng.integers(0, high, columns))]
    compiled = [solve_assignment(*problem) for problem in problems]
    monkeypatch.setattr(optimal_assignment, "_FEW_ROWS", 0)
    for problem, expected in zip(problems, compiled, strict=True):
        assignment = solve_assignment(*problem)
        assert np.array_equal(assignment.column, expected.column)
        assert np.array_equal(assignment.loss, expected.loss)


def test_weights_that_doubles_cannot_add_are_refused():
    with pytest.raises(ArithmeticError, match="do not fit into 53 bits"):
        solve_assignment(np.array([[0, 2**52], [0, 0]]))


def test_a_hundred_rows_that_all_tie_have_the_first_order():
    assert solve_assignment(np.tile(np.arange(100), (100, 1))).column.tolist() == list(range(100))
