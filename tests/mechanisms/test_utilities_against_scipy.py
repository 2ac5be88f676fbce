"""Draw utilities and units, and compare each mechanism's allocation with SciPy's optimum."""

import math

import networkx as nx
import numpy as np
import pytest

import vicinal

optimize = pytest.importorskip("scipy.optimize")

# A curve in unit amounts, and its family for the weight w and the unit u, if it has one.
CURVES = [
    (lambda y: math.log(1 + y), lambda w, u: {"family": "log", "w": w, "s": u}),
    (lambda y: 1 - math.exp(-y), lambda w, u: {"family": "exponential", "w": w, "s": u}),
    (math.sqrt, lambda w, u: {"family": "square-root", "w": w / u**0.5, "s": 0}),
    (lambda y: y / (1 + y), lambda w, u: {"family": "alpha-fair", "alpha": 2, "w": w * u, "s": u}),
    (lambda y: y - y * y / 20, lambda w, u: {"theta": -w / u**2 / 20, "sigma": w / u}),
    (math.atan, None),
    (math.log, lambda w, u: {"family": "log", "w": w, "s": 0}),
    (lambda y: -1 / y, lambda w, u: {"family": "alpha-fair", "alpha": 2, "w": w * u, "s": 0}),
]
MECHANISMS = ["private-goods", "summary", "public-goods", "unicast", "multicast", "linear", "proportional"]


def scaled(curve, weight, unit):
    return lambda x: weight * curve(x / unit)


def maximise(welfare, size, rows=None, limits=None):
    constraints = [optimize.LinearConstraint(rows, ub=limits)] if rows else []
    return optimize.minimize(
        lambda y: -welfare(y),
        np.full(size, 0.3),
        method="SLSQP",
        jac="3-point",
        bounds=[(1e-9, None)] * size,
        constraints=constraints,
        options={"ftol": 1e-14, "maxiter": 500},
    ).x


@pytest.mark.parametrize("mechanism", MECHANISMS)
@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(k, marks=pytest.mark.extended("more draws")) for k in range(1, 8))]
)
def test_the_allocation_is_scipys_optimum(mechanism, seed):
    rng = np.random.default_rng([seed, MECHANISMS.index(mechanism)])
    unit, money = (10 ** rng.uniform(-3, 4, 2)).tolist()
    # Markets exclude the last two curves, which are negative. Agent 4 cares so little that it gets nothing.
    drawn = [*rng.integers(6 if mechanism == "proportional" else 8, size=4), 0]
    weights = [*rng.uniform(1, 4, 4).tolist(), 0.01]
    utilities = {}
    for agent, (k, weight) in enumerate(zip(drawn, weights, strict=True)):
        curve, family = CURVES[k]
        by_name = family and agent < 4 and rng.random() < 0.3
        utilities[agent] = family(weight * money, unit) if by_name else scaled(curve, weight * money, unit)

    def welfare(amounts):
        return sum(w * CURVES[k][0](y) for k, w, y in zip(drawn, weights, amounts, strict=True))

    graph, settings = nx.complete_graph(5), {"name": mechanism}
    if mechanism == "public-goods":
        graph, environment = nx.path_graph(6), {}
        utilities[5] = scaled(lambda y: -y - y * y, money, unit)
        expected = [maximise(lambda y: welfare([y[0]] * 5) - y[0] - y[0] ** 2, 1)[0]] * 5
    elif mechanism == "proportional":
        graph, environment = {"topology": {"links": "hub"}}, {}
        settings["answers"] = "price-taking"
        utilities[5] = utilities[6] = {"cost": scaled(lambda y: y * y, money, unit), "capacity": 2 * unit}
        expected = maximise(lambda y: welfare(y) - sum(y) ** 2 / 2, 5, [[1] * 5], [4])
    elif mechanism in ("private-goods", "summary"):
        environment = {"capacities": [3 * unit]}
        expected = maximise(welfare, 5, [[1] * 5], [3])
    else:
        left, right = {"capacity": 2 * unit, "agents": [*"0124"]}, {"capacity": unit, "agents": [*"23"]}
        environment = {"links": {"left": left, "right": right}}
        rows = [[1, 1, 1, 0, 1]] * 2
        if mechanism == "multicast":
            environment["groups"] = {"film": ["0", "1"], "b": ["2"], "c": ["3"], "d": ["4"]}
            rows = [[1, 0, 1, 0, 1], [0, 1, 1, 0, 1]]
        expected = maximise(welfare, 5, [*rows, [0, 0, 1, 1, 0]], [2, 2, 1])

    result = vicinal.run(
        graph, utilities=utilities, environment=environment, agent=settings, lockstep=True, plot=False
    )
    amounts = [x / unit for (x,) in result.allocation.values()][:5]
    assert result.passed, result.verdict
    # Runs promise 1e-6 of the largest amount, which is up to 3. SLSQP is about as accurate.
    assert amounts == pytest.approx(expected, abs=1e-5)
    assert mechanism == "public-goods" or amounts[4] < 1e-6
