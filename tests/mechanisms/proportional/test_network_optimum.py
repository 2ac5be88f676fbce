"""Test the optimum that a network market reports if its costs are linear."""

import pytest

import vicinal
from vicinal.mechanisms.proportional._evaluation import planner


@pytest.mark.extended("takes over a quarter of a second")
def test_suppliers_with_the_same_linear_cost_share_the_optimum_equally():
    edges = {f"e{k}": [f"n{k}", f"n{k + 1}"] for k in range(9)}
    cost = {"form": "linear", "slope": 0.2}
    players = {f"{edge}-{k}": {"edge": edge, "capacity": 1.0, "cost": cost} for edge in edges for k in (1, 2)}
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


def linear(slope):
    return lambda x: slope * x


@pytest.mark.extended("needs more than eight consumers")
@pytest.mark.parametrize("as_functions", [False, True])
def test_equal_players_get_equal_amounts(as_functions):
    def curve(slope):
        return linear(slope) if as_functions else {"form": "linear", "slope": slope}

    slopes = {f"c{k}": 2.0 for k in range(8)} | {"poor": 1.99}
    players = {i: {"source": "a", "sink": "b", "valuation": curve(slope)} for i, slope in slopes.items()}
    players["cheap"] = {"edge": "ab", "cost": curve(0.3), "capacity": 4}
    players |= {i: {"edge": "ab", "cost": curve(1.7), "capacity": 2} for i in ("m", "n")}
    optimum = find_optimum(players)
    # All 8 units cost less than 2, and the consumers with that slope share them.
    assert optimum == pytest.approx(
        dict.fromkeys(slopes, 1.0) | {"poor": 0, "cheap": 4, "m": 2, "n": 2}, abs=1e-7
    )


@pytest.mark.extended("needs more than eight consumers")
def test_suppliers_with_the_same_linear_function_share_as_far_as_they_can():
    valuation = {"form": "log", "weight": 0.6, "scale": 1.0}
    players = {f"c{k}": {"source": "a", "sink": "b", "valuation": valuation} for k in range(9)}
    capacities = {"m": 20, "n": 20, "o": 30, "small": 1.5}
    players |= {i: {"edge": "ab", "cost": linear(0.3), "capacity": most} for i, most in capacities.items()}
    # The marginal value 0.6 / (1 + x) equals the cost at the flow 1, so 9 units are traded.
    expected = dict.fromkeys(players, 1.0) | dict.fromkeys("mno", 2.5) | {"small": 1.5}
    assert find_optimum(players) == pytest.approx(expected, abs=1e-5)


@pytest.mark.extended("needs more than eight consumers")
def test_equal_consumers_with_a_unique_optimum_keep_their_bits(monkeypatch):
    valuation = {"form": "log", "weight": 2.0, "scale": 1.0}
    players = {f"c{k}": {"source": "a", "sink": "b", "valuation": valuation} for k in range(9)}
    players |= {
        i: {"edge": "ab", "capacity": 1.0, "cost": {"form": "quadratic", "slope": s}}
        for i, s in (("m", 1), ("n", 1.3))
    }
    optimum = find_optimum(players)
    monkeypatch.setattr(planner._AdmmSolver, "even_out_ties", lambda self: None)  # as in 0.17.0
    assert find_optimum(players) == optimum


def find_optimum(players):
    problem = {"utilities": players, "environment": {"edges": {"ab": ["a", "b"]}}}
    graph = {"topology": {"links": "hub"}}
    result = vicinal.run(graph, "proportional-network", **problem, lockstep=True, out=False)
    return {i: amount for i, (amount,) in result.optimal_allocation.items()}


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
