"""Central computation of the optimal and the equilibrium flows of a network market."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from vicinal.interface._comparison import relative_error
from vicinal.mechanisms.proportional._protocol.bidding import CONSUMER, SUPPLIER
from vicinal.mechanisms.proportional._protocol.curves import build_curve
from vicinal.mechanisms.proportional._protocol.market import MarketParameters
from vicinal.mechanisms.proportional._protocol.network_agent import (
    NetworkBuyer,
    NetworkSeller,
    restrict_routes_to_edges,
)
from vicinal.mechanisms.proportional._protocol.price_posting import IncrementalPricing
from vicinal.mechanisms.proportional._protocol.roots import find_decreasing_root
from vicinal.mechanisms.proportional._protocol.routing import edge_loads, optimal_route_flows
from vicinal.mechanisms.proportional._protocol.schema import market_inputs

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from vicinal.interface.game import Game

# The solvers stop when excess demand is at most _CLEARED times the smallest capacity, or after _MOST steps.
_CLEARING_TOLERANCE, _MAX_STEPS = 1e-10, 2000
# The initial ADMM penalty, relative to the largest marginal value.
INITIAL_ADMM_PENALTY = 0.4


def optimal_amounts(game: Game) -> dict[str, float]:
    """Return each consumer's flow and each supplier's supply at the welfare optimum.

    The method is ADMM: each player responds to a price, with a penalty for moving away from its previous
    amount minus its share of the excess demand. This converges for all concave valuations and convex costs,
    including linear ones.
    """
    sides = build_traders(game)
    buyers = {i: side.sender for i, side in sides.items() if isinstance(side, NetworkBuyer)}
    sellers = {i: side for i, side in sides.items() if isinstance(side, NetworkSeller)}
    smallest = smallest_capacity(game)
    pull = (
        INITIAL_ADMM_PENALTY
        * max((sender.curve.slope(0.1 * smallest) for sender in buyers.values()), default=0.0)
        / smallest
    )
    flows = {i: [0.0] * len(sender.routes) for i, sender in buyers.items()}
    loads = {i: dict.fromkeys(sender.arcs, 0.0) for i, sender in buyers.items()}
    supplies = dict.fromkeys(sellers, 0.0)
    edges = {side.edge for side in sellers.values()}
    # This is the scaled form of ADMM: ``price`` stores each edge's price divided by the ADMM penalty
    # parameter (``pull``).
    excess, price = dict.fromkeys(edges, 0.0), dict.fromkeys(edges, 0.0)

    def every() -> dict[tuple[str, str], float]:
        bought = {(i, e): x for i, own in loads.items() for e, x in own.items()}
        return bought | {(i, ""): x for i, x in supplies.items()}

    for step in range(1, _MAX_STEPS + 1):
        before = every()
        for i, sender in buyers.items():
            costs = {e: _penalty_derivative(pull, x - excess[e] - price[e]) for e, x in loads[i].items()}
            room = {e: float(sender.suppliers[e]) for e in sender.arcs}
            flows[i] = optimal_route_flows(sender.routes, sender.curve.slope, costs, room, flows[i])
        for i, side in sellers.items():
            cost, back = (
                side.side.curve.slope,
                _penalty_derivative(pull, supplies[i] + excess[side.edge] + price[side.edge]),
            )
            most = side.side.capacity
            supplies[i] = find_decreasing_root(lambda s, cost=cost, back=back: -back(s) - cost(s), 0.0, most)  # type: ignore[misc]
        loads = {i: edge_loads(own.routes, flows[i], list(own.arcs)) for i, own in buyers.items()}
        for e in edges:
            there = [own[e] for own in loads.values() if e in own]
            there += [-supplies[i] for i, side in sellers.items() if side.edge == e]
            excess[e] = math.fsum(there) / len(there)
            price[e] += excess[e]
        after = every()
        moved = [abs(after[k] - x) for k, x in before.items()]
        if max([*moved, *map(abs, excess.values())], default=0.0) <= _CLEARING_TOLERANCE * smallest:
            break
        if step % 20 == 0 and step <= _MAX_STEPS // 2:
            # Balance the ADMM residuals: raise the penalty if excess demand (the primal residual) dominates,
            # and lower it if the change of the amounts (the dual residual) dominates.
            primal = relative_error(max(map(abs, excess.values())), smallest, *after.values())
            dual = relative_error(max(moved), *price.values())
            factor = 3.0 if primal > 10.0 * dual else 1.0 / 3.0 if dual > 10.0 * primal else 1.0
            pull, price = pull * factor, {e: p / factor for e, p in price.items()}
    return {**{i: math.fsum(own) for i, own in flows.items()}, **supplies}


def _penalty_derivative(pull: float, towards: float) -> Callable[[float], float]:
    """Return the derivative of the ADMM penalty term ``pull * (x - towards)**2 / 2``, as a function of x."""
    return lambda x: pull * (x - towards)


def equilibrium_amounts(game: Game) -> dict[str, float]:
    """Return each consumer's flow and each supplier's supply at the Nash equilibrium of a network market.

    Prices are adjusted as in the protocol until excess demand is negligible. The players' regrets show
    whether the result is an equilibrium.
    """
    sides = build_traders(game)
    smallest = smallest_capacity(game)
    slopes = [own.sender.curve.slope(0.0) for own in sides.values() if isinstance(own, NetworkBuyer)]
    posting = {e: IncrementalPricing(max(slopes)) for e in supplier_counts_by_edge(game)}
    for _ in range(_MAX_STEPS):
        prices = {e: one.price for e, one in posting.items()}
        asked = {i: side.amounts_and_bids_at(prices).wanted for i, side in sides.items()}
        worst = 0.0
        for e, one in posting.items():
            signed = (
                x[e] if isinstance(sides[i], NetworkBuyer) else -x[e] for i, x in asked.items() if e in x
            )
            excess = math.fsum(signed)
            worst = max(worst, abs(excess))
            one.update_price(excess)
        if worst <= _CLEARING_TOLERANCE * smallest:
            break
    return {
        i: side.sender.max_flow(asked[i]) if isinstance(side, NetworkBuyer) else asked[i][side.edge]
        for i, side in sides.items()
    }


def supplier_counts_by_edge(game: Game) -> dict[str, int]:
    """Return each edge's number of suppliers. Edges with fewer than two suppliers or no consumer are left
    out, because they cannot trade.
    """
    sold = [own["edge"] for own in market_inputs(game).values() if own["role"] == SUPPLIER]
    asked = {e for own in market_inputs(game).values() if own["role"] == CONSUMER for e in own["arcs"]}
    return {e: sold.count(e) for e in game.private if e in asked and sold.count(e) >= 2}


def capacities_by_edge(game: Game) -> dict[str, float]:
    """Return the total capacity of each edge's suppliers. Edges with too few players to trade are left
    out.
    """
    return {
        e: math.fsum(own.get("capacity", 1.0) for own in market_inputs(game).values() if own.get("edge") == e)
        for e in supplier_counts_by_edge(game)
    }


def smallest_capacity(game: Game) -> float:
    """Return the smallest capacity of any supplier. Tolerances on traded amounts are relative to it."""
    capacities = (
        float(own.get("capacity", 1.0)) for own in market_inputs(game).values() if own["role"] == SUPPLIER
    )
    return min(capacities, default=1.0)


def build_traders(game: Game) -> dict[str, NetworkBuyer | NetworkSeller]:
    """Build each player's ``NetworkBuyer`` or ``NetworkSeller`` from its true valuation or cost function."""
    markets, supplies = supplier_counts_by_edge(game), capacities_by_edge(game)
    found: dict[str, NetworkBuyer | NetworkSeller] = {}
    for i, own in market_inputs(game).items():
        if own["role"] == CONSUMER:
            found[i] = NetworkBuyer(
                restrict_routes_to_edges(own, markets), build_curve(own["valuation"]), supplies
            )
        elif own["role"] == SUPPLIER:
            edge = own["edge"]
            market, capacity = (
                MarketParameters(markets.get(edge, 1), capacity=supplies.get(edge)),
                own.get("capacity", 1.0),
            )
            found[i] = NetworkSeller(edge, build_curve(own["cost"]), market, capacity, trades=edge in markets)
    return found


def welfare(game: Game, amounts: Mapping[str, float]) -> float:
    """Return total valuation minus total cost."""
    found = []
    for i, x in amounts.items():
        own = market_inputs(game)[i]
        buys = own["role"] == CONSUMER
        found.append(
            build_curve(own["valuation"]).value(x) if buys else -build_curve(own["cost"]).value(max(x, 0.0))
        )
    return math.fsum(found)
