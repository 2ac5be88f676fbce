"""Test the relative-error functions that all mechanisms use to compare results with expected values."""

import math

import pytest

from vicinal.interface._judging.comparison import relative_difference, relative_error


@pytest.mark.parametrize("unit", [1e-6, 1.0, 1e9])
def test_the_comparison_is_independent_of_the_unit(unit):
    assert relative_difference([unit, 3 * unit], [unit, 4 * unit]) == pytest.approx(0.25)


def test_zero_equals_zero_and_nothing_else():
    assert relative_error(0.0, 0.0) == 0.0
    assert relative_error(1e-300, 0.0) == math.inf
    assert relative_difference([1e-15], [0.0], 10.0) == 1e-15 / 10.0


@pytest.mark.parametrize("actual", [[math.nan, 1.0], [math.inf, 1.0], [1.0], 1.0])
def test_a_malformed_value_fails_every_tolerance(actual):
    assert relative_difference(actual, [1.0, 1.0]) == math.inf
