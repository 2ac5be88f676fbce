"""Studies that a reader of the papers would write, each held against a solution by SciPy."""

from math import log

import networkx as nx
import numpy as np
import pytest
from scipy.optimize import brentq, minimize

import vicinal
from vicinal.mechanisms import Allocation, DirectMechanism

HUB = {"topology": {"links": "hub"}}
QUIETLY = {"lockstep": True, "out": False}


def draw_market(sellers, seed):
    """Return the weights w of the valuations w log(1 + d), and the factors c of the costs c s^2."""
    rng = np.random.default_rng(seed)
    return rng.uniform(1, 5, 4), rng.uniform(0.5, 3, sellers)


def draw_players(sellers, seed):
    weights, factors = draw_market(sellers, seed)
    players = {f"b{i}": lambda d, w=w: w * log(1 + d) for i, w in enumerate(weights)}
    return players | {
        f"s{j}": {"capacity": 1.0, "cost": lambda s, c=c: c * s**2} for j, c in enumerate(factors)
    }


def solve_market(weights, factors, *, is_strategic):
    """Return the price and the welfare, by Kuleshov and Vetta's conditions for sellers of capacity 1."""
    capacity = len(factors)

    def find_amount(gain, most):
        return 0.0 if gain(0) <= 0 else most if gain(most) >= 0 else brentq(gain, 0, most, xtol=1e-14)

    def trade(price):
        demands = [
            find_amount(lambda d, w=w: w / (1 + d) * (1 - is_strategic * d / capacity) - price, capacity)
            for w in weights
        ]
        supplies = [
            find_amount(lambda s, c=c: price - 2 * c * s * (1 + is_strategic * s / (capacity - 1)), 1)
            for c in factors
        ]
        return np.array(demands), np.array(supplies)

    price = brentq(lambda price: np.subtract(*map(np.sum, trade(price))), 1e-9, 100, xtol=1e-14)
    demands, supplies = trade(price)
    return price, weights @ np.log1p(demands) - factors @ supplies**2


@pytest.mark.extended("takes over a quarter of a second")
def test_the_share_of_the_best_welfare_by_the_number_of_sellers():
    table = vicinal.sweep(
        HUB,
        "proportional",
        grid={"sellers": [2, 5]},
        seeds=2,
        utilities=draw_players,
        metrics=lambda result: {"share": result.ratio, "price": result.price[0]},
        **QUIETLY,
    )
    assert len(table) == 4
    for row in table.itertuples():
        market = draw_market(row.sellers, row.seed)
        price, welfare = solve_market(*market, is_strategic=True)
        _, best = solve_market(*market, is_strategic=False)
        assert row.kept
        assert (row.price, row.share) == pytest.approx((price, welfare / best), rel=1e-6)


def draw_network(seed):
    """Return which of three links each of five users needs, and the capacities."""
    rng = np.random.default_rng(seed)
    while not ((uses := rng.random((3, 5)) < 0.55).any(axis=0).all() and uses.any(axis=1).all()):
        pass
    return uses, rng.uniform(1, 5, 3)


def draw_routes(seed):
    uses, capacities = draw_network(seed)
    needs = {f"u{i}": [f"L{j}" for j in np.flatnonzero(route)] for i, route in enumerate(uses.T)}
    return {"links": {f"L{j}": capacity for j, capacity in enumerate(capacities)}, "needs": needs}


@pytest.mark.extended("takes over a quarter of a second")
def test_the_trading_post_maximises_the_ces_welfare_for_each_rho():
    table = vicinal.sweep(
        HUB,
        "trading-post",
        grid={"rho": [-2, 0.5]},
        seeds=2,
        rules=lambda rho: {"rho": rho},
        environment=draw_routes,
        metrics=lambda result: {f"u{i}": result.allocation[f"u{i}"][0] for i in range(5)},
        **QUIETLY,
    )
    assert len(table) == 4
    for _, row in table.iterrows():
        (uses, capacities), rho = draw_network(row["seed"]), row["rho"]
        best = minimize(
            lambda x, rho=rho: (-(x**rho).sum() / rho, -(x ** (rho - 1))),
            np.full(5, capacities.min() / 5),
            jac=True,
            method="SLSQP",
            bounds=[(1e-4, None)] * 5,
            constraints={"type": "ineq", "fun": lambda x, a=uses, c=capacities: c - a @ x},
            options={"ftol": 1e-13, "maxiter": 500},
        )
        assert row["kept"]
        assert [row[f"u{i}"] for i in range(5)] == pytest.approx(best.x, rel=1e-4)


def test_metrics_read_the_final_messages_as_a_run_has_them():
    utilities = {i: {"theta": -1, "sigma": 10 + i} for i in range(3)}
    problem = {"utilities": utilities, "capacities": [6], **QUIETLY}

    def read_demand(result):
        return {"demand": result.final_messages[2][0][0]}

    graph = nx.complete_graph(3)
    table = vicinal.sweep(graph, "private-goods", seeds=1, jobs=1, metrics=read_demand, **problem)
    assert table["demand"].tolist() == [
        vicinal.run(graph, "private-goods", **problem).final_messages[2][0][0]
    ]


class EqualShares(DirectMechanism[float]):
    def protocol(self, agent, value, routes):
        yield vicinal.Say(None)
        return Allocation([1.0])

    def utility(self, value, allocation):
        return value * allocation[0]


def test_a_missing_welfare_is_explained():
    result = vicinal.run(nx.path_graph(2), EqualShares, private={0: 1.0, 1: 2.0}, **QUIETLY)
    with pytest.raises(AttributeError, match="if it defines `optimum`"):
        _ = result.welfare
