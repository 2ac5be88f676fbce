"""Test that a returned Series is held against an expected one by its labels."""

import pandas as pd
import pytest

import vicinal


def return_series(config):
    yield vicinal.Say(0)
    series = pd.Series({"x": 1.0, "y": 2.0})
    return series if config.agent == "a" else series[::-1]


@pytest.mark.parametrize("as_function", [False, True])
@pytest.mark.parametrize(
    ("entries", "is_right"), [({"y": 2.0, "x": 1.0}, True), ({"y": 1.0, "x": 2.0}, False)]
)
def test_the_order_of_the_labels_does_not_matter(entries, is_right, as_function):
    answer = pd.Series(entries)
    expected = (lambda inputs: answer) if as_function else answer
    result = vicinal.run([("a", "b")], return_series, expected=expected, lockstep=True, out=False)
    assert result.passed == is_right
