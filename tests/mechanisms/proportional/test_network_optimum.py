"""Test the optimum that a network market reports if its costs are linear."""

import pytest

import vicinal


@pytest.mark.extended("needs more than eight edges")
def test_suppliers_with_the_same_linear_cost_share_the_optimum_equally():
    edges = {f"e{k}": [f"n{k}", f"n{k + 1}"] for k in range(9)}
    cost = {"form": "linear", "slope": 0.2}
    players = {f"{edge}-{k}": {"edge": edge, "cost": cost} for edge in edges for k in (1, 2)}
    players["anna"] = {
        "source": "n0",
        "sink": "n9",
        "valuation": {"form": "log", "weight": 3.6, "scale": 1.0},
    }
    problem = {"utilities": players, "environment": {"edges": edges}}
    graph = {"topology": {"links": "hub"}}
    result = vicinal.run(graph, "proportional-network", **problem, lockstep=True, out=False)
    assert result.passed
    # The marginal value 3.6 / (1 + x) equals the route's cost of 9 * 0.2 at the flow 1.
    assert dict(result.optimal_allocation) == {
        i: pytest.approx([1.0 if i == "anna" else 0.5]) for i in players
    }


@pytest.mark.extended("takes over a quarter of a second")
def test_the_optimum_takes_the_cheap_route_to_an_edge_that_one_consumer_fills():
    edges = {name: list(name) for name in ("ab", "bc", "ac", "cd")}
    cost = {"form": "linear", "slope": 0.1}
    players = {f"{edge}-{k}": {"edge": edge, "cost": cost, "capacity": 1.0} for edge in edges for k in (1, 2)}
    players["anna"] = {"source": "a", "sink": "d", "valuation": {"form": "linear", "slope": 3.0}}
    problem = {"utilities": players, "environment": {"edges": edges}}
    graph = {"topology": {"links": "hub"}}
    result = vicinal.run(graph, "proportional-network", **problem, lockstep=True, out=False)
    # The edge cd carries 2, and the direct route to it has room for that.
    assert result.optimal_welfare == pytest.approx(2 * (3.0 - 2 * 0.1))
