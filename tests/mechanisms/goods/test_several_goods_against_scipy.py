"""Hold seeded problems with functions of several goods against SciPy, with corners, ties and units."""

import networkx as nx
import numpy as np
import pytest

import vicinal

optimize = pytest.importorskip("scipy.optimize")

# Each takes amounts near 1, and a weight from 0.5 to 3 for each good.
SHAPES = {
    "logarithms": lambda x, w: w @ np.log(x),
    "cobb-douglas": lambda x, w: w[0] * np.prod(x ** (0.7 * w / w.sum())),
    "ces": lambda x, w: w[0] * (w @ x**-2.0) ** -0.25,
    "corners": lambda x, w: w**2 @ np.log(1 + x),
    "substitutes": lambda x, w: np.log(1 + w @ x),
    "linear": lambda x, w: w @ x,
    "constant-returns": lambda x, w: w[0] ** 0.1 * np.prod(x ** (w / w.sum())),
    "ties": lambda x, w: x[0] + w[1:] @ np.log(x[1:]),
}
STRICTLY_CONCAVE = ["logarithms", "cobb-douglas", "ces", "corners"]


def maximise(welfare, start, bounds, constraints=()):
    """SciPy gets the problem without units, and exact slopes by complex steps."""
    options = {"ftol": 1e-15, "maxiter": 1000}
    settings = {"method": "SLSQP", "jac": "cs", "constraints": constraints, "options": options}
    return optimize.minimize(lambda z: -welfare(z), start, bounds=[bounds] * start.size, **settings).x


def draw(seed):
    rng = np.random.default_rng(seed)
    agents, goods = rng.integers(2, 6), 2 + seed % 4
    return rng.uniform(0.5, 3, (agents, goods)), 10 ** rng.uniform(-2, 4, goods), 10 ** rng.uniform(-3, 5)


def run(function, weights, units, money, **problem):
    utilities = [lambda x, w=w: money * function(x / units, w) for w in weights]
    graph = nx.path_graph(len(weights))
    result = vicinal.run(graph, utilities=utilities, lockstep=True, plot=False, **problem)
    assert result.passed, result.verdict
    return np.array(list(result.allocation.values())) / units


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(("seed", "shape"), list(enumerate([*SHAPES, "ties", "constant-returns", "linear"])))
def test_private_goods_are_divided_as_scipy_divides_them(seed, shape):
    weights, units, money = draw(seed)
    agents = len(weights)
    low, high = (0.6, 1.3) if seed % 3 == 2 else (1e-12, agents)
    bounds = {"floor": list(low * units), "ceiling": list(high * units)} if seed % 3 == 2 else {}
    mechanism = "summary" if seed % 2 else "private-goods"
    problem = {"capacities": list(agents * units), "environment": bounds, "agent": mechanism}
    shares = run(SHAPES[shape], weights, units, money, **problem)

    def welfare(z):
        return sum(map(SHAPES[shape], z.reshape(weights.shape), weights))

    totals = optimize.LinearConstraint(np.tile(np.eye(units.size), agents), agents, agents)
    best = maximise(welfare, np.ones(weights.size), (low, high), totals)
    assert shares.sum(axis=0) == pytest.approx(agents, rel=1e-12)
    assert low - 1e-11 <= shares.min() <= shares.max() <= high + 1e-11
    # SciPy stops by values, so it finds shares only to about the root of their rounding.
    assert welfare(shares) >= welfare(best) - 1e-7
    if shape in STRICTLY_CONCAVE:
        assert shares.ravel() == pytest.approx(best, abs=1e-5)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(("seed", "shape"), list(enumerate([*STRICTLY_CONCAVE, "constant-returns"])))
def test_a_public_good_has_the_levels_that_scipy_finds(seed, shape):
    def net(x, w):
        return SHAPES[shape](x, w) - 0.2 * (x @ x if shape == "constant-returns" else x.sum())

    weights, units, money = draw(seed)
    environment = {"kind": "public-goods", "features": units.size}
    mechanism = "summary" if seed % 2 else "public-goods"
    levels = run(net, weights, units, money, environment=environment, agent=mechanism)
    best = maximise(lambda x: sum(net(x, w) for w in weights), np.ones(units.size), (1e-9, None))
    assert levels == pytest.approx(np.tile(best, (len(weights), 1)), rel=1e-5)
