"""Test markets on networks with links in both directions, unused edges and many routes."""

import json
import math
import random

import networkx as nx
import pytest

import vicinal
from tests.runner.launch.stage import SLOWLY, strike_in_rounds
from tests.standing.adapters.support import make_network
from vicinal.mechanisms.proportional._evaluation import planner
from vicinal.mechanisms.proportional._protocol.curves import LinearCurve, LogCurve, QuadraticCost
from vicinal.mechanisms.proportional._protocol.market import MarketParameters
from vicinal.mechanisms.proportional._protocol.network_agent import NetworkSeller
from vicinal.mechanisms.proportional._protocol.newton_flows import solve_by_newton
from vicinal.mechanisms.proportional._protocol.routing import edge_loads
from vicinal.mechanisms.proportional._scenario.network_environment import find_simple_routes
from vicinal.topologies import ScenarioError, load_scenario

HUB = {"topology": {"links": "hub"}}
# A square with a diagonal.
SQUARE = nx.Graph([(0, 1), (1, 2), (0, 3), (3, 2), (1, 3)])


def list_edges(graph):
    return {f"e{a}-{b}": [str(a), str(b)] for a, b in graph.to_directed().edges}


def backbone(graph, demands, **more):
    """Return a market with two unequal suppliers on each edge, and a consumer for each pair of nodes."""
    edges = list_edges(graph)
    players = {
        f"{e}-s{k}": {"edge": e, "capacity": 1.0, "cost": {"form": "quadratic", "slope": k * (1 + n / 7)}}
        for n, e in enumerate(edges)
        for k in (1, 2)
    }
    for k, (source, sink) in enumerate(demands):
        valuation = {"form": "log", "weight": 3.0 - k, "scale": 1.0}
        players[f"c{k}"] = {"source": str(source), "sink": str(sink), "valuation": valuation}
    return {"kind": "two-sided-network", "edges": edges, "players": players, **more}


def write(tmp_path, environment):
    file = tmp_path / "backbone.json"
    file.write_text(json.dumps({**HUB, "environment": environment}))
    return file


def run(tmp_path, environment, **mode):
    return vicinal.run(write(tmp_path, environment), plot=False, out=False, **mode)


@pytest.mark.parametrize("curve", [LogCurve(9.0, 0.5), LinearCurve(4.0)], ids=["log", "linear"])
@pytest.mark.parametrize("capacity", [2.0, 1000.0])
def test_newtons_flows_meet_the_conditions_of_an_optimum(curve, capacity):
    """No route gains from more flow, and none in use from less. The routes of a grid are linearly dependent,
    and at a large capacity they are close substitutes.
    """
    edges = list_edges(nx.convert_node_labels_to_integers(nx.grid_2d_graph(3, 3)))
    routes = [tuple(route) for route in find_simple_routes(edges, "0", "8")]
    flows, rng = [0.0] * len(routes), random.Random(0)
    for _ in range(10):
        prices = {e: rng.uniform(0.4, 0.6) for e in edges}
        marginal = {
            e: lambda x, p=p: p * capacity / (capacity - x) if x < capacity else math.inf
            for e, p in prices.items()
        }
        flows = solve_by_newton(routes, curve.slope, marginal, dict.fromkeys(edges, capacity), flows)
        loads = edge_loads(routes, flows, list(edges))
        for route, flow in zip(routes, flows, strict=True):
            gain = curve.slope(sum(flows)) - sum(marginal[e](loads[e]) for e in route)
            assert flow >= 0.0
            assert (abs(gain) if flow else gain) < 1e-11


def test_a_supplier_answers_an_unchanged_price_without_a_search():
    amounts = []

    class Cost(QuadraticCost):
        def slope(self, x):
            amounts.append(x)
            return self.rate * x

    seller = NetworkSeller("e", Cost(1.0), MarketParameters(2), 1.0)
    first = seller.amounts_and_bids_at({"e": 1e-60})
    amounts.clear()
    assert seller.amounts_and_bids_at({"e": 1e-60}) == first
    assert not amounts
    # At the price p, the supply solves s (1 + s) = p.
    assert seller.amounts_and_bids_at({"e": 0.75}).wanted == {"e": pytest.approx(0.5)}


@pytest.mark.parametrize("solve", [planner.equilibrium_amounts, planner.optimal_amounts])
def test_sweeps_give_the_amounts_of_the_slower_solvers(tmp_path, monkeypatch, solve):
    game = load_scenario(write(tmp_path, backbone(SQUARE, [(0, 2), (1, 2)], shortest_routes=2))).game()
    by_sweeps = solve(game)
    monkeypatch.setattr(planner, "_MAX_SWEEPS", 0)
    assert solve(game) == pytest.approx(by_sweeps, abs=1e-8)  # both stop at changes of 1e-10
    assert solve(game) != by_sweeps


def test_markets_that_share_no_edge_trade_as_they_would_alone(tmp_path):
    """The first consumer relays for the second one's edge."""
    line = nx.path_graph(2)
    both = run(tmp_path, backbone(line, [(0, 1), (1, 0)]), lockstep=True)
    environment = backbone(line, [(0, 1), (1, 0)])
    del environment["players"]["c0"]
    alone = run(tmp_path, environment, lockstep=True)
    assert both.passed
    assert both.bids["c0"].keys() == {"e0-1"}
    assert both.allocation["c1"] == alone.allocation["c1"]
    assert list(alone.closed) == ["e0-1"]


def test_the_legend_names_an_unused_edge(tmp_path):
    loaded = load_scenario(write(tmp_path, backbone(nx.path_graph(2), [(0, 1)])))
    roles = loaded.environment.legend(loaded.game()).roles
    assert roles["e0-1"] == "the edge from 0 to 1"
    assert roles["e1-0"] == "an edge on no consumer's route"


@pytest.mark.parametrize(
    ("limit", "said"),
    [
        ({}, r"players.c0.sink: more than 64 routes .* set environment.shortest_routes"),
        ({"shortest_routes": 60}, r"environment.shortest_routes: .*c0, more than 64 routes .* a smaller"),
        ({"shortest_routes": 0}, r"environment.shortest_routes: .* from 1 to 64"),
    ],
)
def test_the_refusal_of_too_many_routes_names_the_key(tmp_path, limit, said):
    grid = nx.convert_node_labels_to_integers(nx.grid_2d_graph(4, 4))
    with pytest.raises(ScenarioError, match=said):
        load_scenario(write(tmp_path, backbone(grid, [(0, 15)], **limit)))


@pytest.mark.extended("a run in virtual time")
def test_the_others_trade_on_if_the_relay_leaves(tmp_path):
    environment = backbone(nx.path_graph(3), [(0, 1), (1, 2)])
    leaves = "faults.event=[{kind='leave',at=0.2,agents=['c0']}]"
    calm = run(tmp_path, environment, lockstep=True)
    result = run(tmp_path, environment, virtual=True, overrides=[leaves])
    assert result.passed
    assert result.allocation["c1"] == calm.allocation["c1"]
    assert result.allocation["e0-1-s1"] == [0.0]


@pytest.mark.extended("starts real processes")
def test_processes_with_a_crash_give_the_bits_of_lockstep(tmp_path, monkeypatch):
    strike_in_rounds(monkeypatch)
    environment = backbone(SQUARE, [(0, 2), (1, 2)])
    crash = "faults.event=[{kind='crash',at=40,agents=['c0'],down=0.1}]"
    calm = run(tmp_path, environment, lockstep=True)
    notices = []
    faults = [SLOWLY, crash, "recovery.restart=true", "recovery.durable=snapshot"]
    result = run(tmp_path, environment, hosts=3, overrides=faults, warn=notices.append)
    assert result.passed
    assert any("killed" in str(notice) for notice in notices)
    assert (result.allocation, result.taxes, result.bids) == (calm.allocation, calm.taxes, calm.bids)


def test_a_standing_network_has_the_rules_of_a_single_run():
    environment = backbone(SQUARE, [(0, 2), (2, 0)])
    for player in environment["players"].values():
        for key in ("cost", "capacity") if "edge" in player else ("valuation",):
            del player[key]
    network = make_network(environment, "proportional-network", None, "ab", HUB)
    rules = network.adapter.rules
    assert rules.keys() == {"mechanism", "life", "stopping", "safeguarded", "own_scales"}
