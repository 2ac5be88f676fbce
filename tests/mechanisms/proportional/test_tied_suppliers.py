"""Test the optimum that a large network market reports if several are equally good."""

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
