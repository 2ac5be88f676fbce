"""The assertions and solvers that the oracles share."""

import numpy as np
import pytest
from scipy.optimize import minimize

AGENTS = ["a1", "a2", "a3", "a4"]
TWINS = [f"{agent}-twin" for agent in AGENTS]
EVERYBODY = AGENTS + TWINS

# Enough seeds for the largest error to have either sign, and to lie in either component.
each_seed = pytest.mark.parametrize("seed", range(8))

# The accuracy of SciPy's solvers here. A wrong formula is off by about as much as the errors, 0.1.
ACCURACY = 1e-5


def by_agent(values, agents=EVERYBODY):
    return dict(zip(agents, np.ravel(values), strict=True))


def assert_close(actual, expected, name=""):
    if isinstance(expected, dict):
        assert actual.keys() == expected.keys(), f"{name}: {actual}"
        for key, value in expected.items():
            assert_close(actual[key], value, f"{name} {key}")
    elif np.asarray(expected).dtype.kind != "f":
        assert actual == expected, f"{name}: {actual}, expected {expected}"
    else:
        close = pytest.approx(np.ravel(expected).tolist(), rel=ACCURACY, abs=ACCURACY)
        assert np.ravel(actual).tolist() == close, f"{name}: {actual}, expected {expected}"


def assert_numbers(result, **expected):
    assert_close({name: getattr(result, name) for name in expected}, expected)


def assert_check_numbers(result, expected):
    """Compare the number of the first check of each name."""
    numbers = {check.name: check.number for check in reversed(result.checks)}
    assert_close({name: numbers[name] for name in expected}, expected)


def find_check(result, name):
    """Return the first check of this name, or None."""
    return next((check for check in result.checks if check.name == name), None)


def maximise(objective, slack, size=4):
    """Return the x >= 0 that maximises a concave function subject to ``slack(x) >= 0``."""
    return minimize(
        lambda x: -objective(x),
        np.full(size, 0.1),
        jac="3-point",
        bounds=[(1e-12, None)] * size,
        constraints={"type": "ineq", "fun": slack},
        method="SLSQP",
        tol=1e-15,
    ).x
