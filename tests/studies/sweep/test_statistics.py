"""Test that a sweep's confidence intervals match SciPy's, and contain the true mean as often as claimed."""

import numpy as np
import pytest
from scipy import stats

from vicinal._studies.sweep.plotting.statistics import (
    MeanEstimate,
    estimate_mean,
    student_t_critical_value,
    summarise_by_parameters,
)


@pytest.mark.parametrize("freedom", [1, 2, 3, 4, 9, 19, 50, 51, 99, 1000, 30_000])
@pytest.mark.parametrize("level", [0.5, 0.95, 0.99])
def test_students_quantile_is_scipys(freedom, level):
    assert student_t_critical_value(freedom, level) == pytest.approx(
        stats.t.ppf(0.5 + level / 2, freedom), rel=1e-9
    )


def test_students_interval_is_scipys():
    x = [3.0, 4.5, 1.0, 9.0, 2.0]
    low, high = stats.t.interval(0.95, 4, loc=np.mean(x), scale=stats.sem(x))
    found = estimate_mean(x)
    assert (found.runs, found.mean, found.deviation) == (
        5,
        pytest.approx(3.9),
        pytest.approx(np.std(x, ddof=1)),
    )
    assert (found.low, found.high) == (pytest.approx(low), pytest.approx(high))


@pytest.mark.parametrize(("interval", "least"), [("student", 0.92), ("bootstrap", 0.88)])
def test_an_interval_holds_the_mean_about_as_often_as_it_says(interval, least):
    rng = np.random.default_rng(7)
    found = [estimate_mean(rng.normal(2.0, 3.0, 20).tolist(), interval) for _ in range(100)]
    held = np.mean([e.low <= 2.0 <= e.high for e in found])
    assert least <= held <= 0.99


def test_a_bootstrap_interval_is_the_same_every_time_and_lopsided_where_values_are():
    x = [1.0, 1.1, 1.2, 1.0, 50.0]
    found = estimate_mean(x, "bootstrap")
    assert found == estimate_mean(x, "bootstrap")
    # The bootstrap interval stays within the data's range, whereas Student's interval extends below 0.
    assert found.low >= 1.0
    assert estimate_mean(x).low < 0.0
    assert found.high - found.mean > found.mean - found.low


def test_one_run_has_no_interval_and_zero_runs_have_no_mean():
    assert estimate_mean([]) == MeanEstimate(0)
    assert estimate_mean([4.0]) == MeanEstimate(1, 4.0)


def test_invalid_interval_is_refused():
    with pytest.raises(ValueError, match="expected student or bootstrap"):
        estimate_mean([1.0], "normal")


def test_runs_that_failed_are_counted_and_left_out():
    rows = [
        {"k": 1, "rounds": 4, "error": None, "kept": True},
        {"k": 1, "rounds": 6, "error": None, "kept": False},
        {"k": 1, "rounds": None, "error": "no", "kept": None},
        {"k": 2, "rounds": None, "error": "no", "kept": None},
    ]
    one, two = summarise_by_parameters(rows, ["k"], ["rounds"], "student")
    assert (one["parameters"], one["runs"], one["failed"], one["broken"]) == ({"k": 1}, 3, 1, 1)
    assert (one["metrics"]["rounds"].runs, one["metrics"]["rounds"].mean) == (2, 5.0)
    assert two["metrics"]["rounds"] == MeanEstimate(0)


@pytest.mark.parametrize("values", [[0.1] * 7, [1 / 3] * 10])
def test_the_bootstrap_interval_of_equal_values_contains_their_mean(values):
    found = estimate_mean(values, "bootstrap")
    assert found.low <= found.mean <= found.high
