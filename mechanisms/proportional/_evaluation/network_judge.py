"""Recompute the outcome of a network market from the bids, and compare it with the optimum."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

from vicinal.interface._comparison import relative_error
from vicinal.interface.checks import DEVIATION, FEASIBILITY, NASH, RATIONALITY, TAXES, Check, measured, shown
from vicinal.mechanisms.proportional._evaluation.judge import MIN_MONEY_SCALE
from vicinal.mechanisms.proportional._evaluation.planner import (
    build_traders,
    capacities_by_edge,
    equilibrium_amounts,
    optimal_amounts,
    smallest_capacity,
    supplier_counts_by_edge,
    welfare,
)
from vicinal.mechanisms.proportional._evaluation.welfare_guarantee import (
    find_marginal_cost_violation,
    worst_welfare_ratio,
)
from vicinal.mechanisms.proportional._protocol.network_agent import NetworkBuyer, NetworkSeller
from vicinal.mechanisms.proportional._protocol.schema import (
    RecordedMarketResult,
    market_results,
    market_rules,
)

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from vicinal.interface.game import FinishedRun, Game
    from vicinal.runner._judge.components import Component
    from vicinal.runner._judge.result import Result

# The allowed rounding error between purchases and supply on an edge, relative to the edge's capacity.
CLEARING_ROUNDING = 1e-12


def judge(run: FinishedRun) -> dict[str, Any]:
    """Recompute a network market's outcome from the players' final bids, and compare it with the equilibrium
    and the welfare optimum.

    Returns:
        allocation: each consumer's flow and each supplier's supply.
        optimal_allocation, equilibrium: the centrally computed optimum and equilibrium.
        allocation_error: the largest distance of an amount from the equilibrium.
        prices: each edge's price per unit; 0 if it is closed.
        closed: the closed edges.
        taxes, tax_sum: each player's payment, and their sum.
        regrets: each player's gain from a best response, divided by its largest marginal value or cost, or by
            its price if that is higher.
        payoffs: each player's payoff minus its payoff without trade, scaled like ``regrets``.
        gain, loss: the largest regret and the largest loss, relative to the value of the smallest capacity at
            the player's marginal value, its largest marginal cost, or its price if that is higher.
        imbalance: the largest |bought - supplied| on an edge, relative to its capacity; None if a player did
            not report its bids.
        welfare, optimal_welfare, ratio: ``ratio`` is their quotient.
        least_ratio: the bound for a single market with as few suppliers; None if these costs have no bound.
        amount_scale: the smallest capacity.
        tax_scale: the value of total capacity at the prices.
        tolerance: copied from the rules.
    """
    held = [
        _compare_component(run.game.among(part.agents), part, market_results(run.results))
        for part in run.finished_components
    ]
    whole: dict[str, Any] = {}
    for key in (
        "allocation",
        "optimal_allocation",
        "equilibrium",
        "prices",
        "taxes",
        "regrets",
        "payoffs",
    ):
        whole[key] = {i: x for one in held for i, x in one[key].items()}
    for key in ("welfare", "optimal_welfare", "tax_scale"):
        whole[key] = math.fsum(one[key] for one in held)
    gaining = [one for one in held if one["ratio"] is not None]
    least = [one["least_ratio"] for one in gaining]
    return {
        **whole,
        "amount_scale": smallest_capacity(run.game),
        **{key: max(one[key] for one in held) for key in ("allocation_error", "gain", "loss")},
        "closed": [e for e, price in whole["prices"].items() if not price],
        "tax_sum": math.fsum(whole["taxes"].values()),
        "imbalance": max((x for one in held if (x := one["imbalance"]) is not None), default=None),
        "ratio": min((one["ratio"] for one in gaining), default=None),
        "least_ratio": min(least) if least and None not in least else None,
        "tolerance": market_rules(run.game)["stopping"]["tolerance"],
    }


def _compare_component(
    game: Game, part: Component, results: Mapping[str, RecordedMarketResult]
) -> dict[str, Any]:
    """Compare the outcome in one connected component of the graph with the equilibrium and the welfare
    optimum for that component's players.
    """
    every, markets, supplies = build_traders(game), supplier_counts_by_edge(game), capacities_by_edge(game)
    sides = {i: side for i, side in every.items() if i in part.reported}
    bids = {i: {e: float(b) for e, b in results[i]["bids"].items()} for i in sides}
    complete = len(sides) == len(every)
    # Use the sum of bids that each edge's agent announced, without recomputing it. If an agent announced a
    # wrong sum, purchases will not match supply on its edge, and the check reveals it.
    totals = {e: float(t) for i in part.reported for e, t in results[i]["totals"].items()}
    totals |= {e: float(results[e]["totals"][e]) for e in totals if e in part.reported}
    amounts = {i: side.amounts(bids[i], {e: totals[e] for e in bids[i]}) for i, side in sides.items()}
    outcomes = {i: side.outcome(amounts[i], bids[i], totals) for i, side in sides.items()}
    allocation, taxes = ({i: one[k] for i, one in outcomes.items()} for k in (0, 1))
    prices = {e: total / supplies[e] if e in markets else 0.0 for e, total in totals.items()}
    others = {i: {e: max(0.0, totals[e] - b) for e, b in own.items()} for i, own in bids.items()}
    best, nash = optimal_amounts(game), equilibrium_amounts(game)
    gained, most = welfare(game, allocation), welfare(game, {i: best[i] for i in sides})
    nothing = welfare(game, dict.fromkeys(allocation, 0.0))
    smallest, worth = smallest_capacity(game), math.fsum(totals.values())
    slopes = {i: side.steepest for i, side in sides.items()}
    # A consumer's regret (its gain from a better bid) is measured relative to its marginal value. Take that
    # value at the equilibrium flow: at zero flow it can be so large that any regret looks negligible.
    if market_rules(game).get("safeguarded"):
        slopes |= {i: s.sender.curve.slope(nash[i]) for i, s in sides.items() if isinstance(s, NetworkBuyer)}
    unit = {
        i: max(smallest * max([slopes[i], *(prices[e] for e in bids[i])]), MIN_MONEY_SCALE * most)
        for i in sides
    }
    gains = most - nothing > MIN_MONEY_SCALE * max(
        (unit[i] for i, s in sides.items() if isinstance(s, NetworkBuyer)), default=0.0
    )
    steepest = {i: max([side.steepest, *(prices[e] for e in bids[i])]) for i, side in sides.items()}
    regrets = {i: side.regret(bids[i], others[i]) for i, side in sides.items()}
    payoffs = {i: welfare(game, {i: x}) - welfare(game, {i: 0.0}) - taxes[i] for i, x in allocation.items()}
    sellers = [s.side for s in every.values() if isinstance(s, NetworkSeller)]
    curved = all(
        s.capacity == smallest and find_marginal_cost_violation(s.curve, s.capacity) is None for s in sellers
    )
    return {
        "tax_scale": worth,
        "allocation": {i: [x] for i, x in allocation.items()},
        "optimal_allocation": {i: [best[i]] for i in allocation},
        "equilibrium": {i: [nash[i]] for i in allocation},
        "allocation_error": max((abs(x - nash[i]) for i, x in allocation.items()), default=0.0),
        "prices": prices,
        "taxes": taxes,
        "regrets": {i: x / (steepest[i] or 1.0) for i, x in regrets.items()},
        "payoffs": {i: x / (steepest[i] or 1.0) for i, x in payoffs.items()},
        "gain": max((relative_error(x, unit[i]) for i, x in regrets.items()), default=0.0),
        "loss": max((relative_error(min(x, 0.0), unit[i]) for i, x in payoffs.items()), default=0.0),
        "imbalance": max(
            (abs(_edge_imbalance(e, amounts, sides)) / r for e, r in supplies.items()), default=0.0
        )
        if complete
        else None,
        "welfare": gained,
        "optimal_welfare": most,
        "ratio": gained / most if complete and gains else None,
        "least_ratio": worst_welfare_ratio(min(markets.values())) if curved and markets else None,
    }


def _edge_imbalance(
    edge: str, amounts: Mapping[str, Mapping[str, float]], sides: Mapping[str, NetworkBuyer | NetworkSeller]
) -> float:
    return math.fsum(
        own[edge] if isinstance(sides[i], NetworkBuyer) else -own[edge]
        for i, own in amounts.items()
        if edge in own
    )


def network_market_checks(found: Result) -> Iterator[Check]:
    """Yield the checks of equilibrium, market clearing, budget balance and individual rationality. The
    equilibrium check considers only bids on edges where trade takes place.
    """
    group, tolerance = "outcome", found.tolerance
    text = "largest gain from other bids, relative to the value of the smallest capacity"
    error = relative_error(found.allocation_error, found.amount_scale)
    yield shown(
        NASH,
        error,
        "largest distance of an amount from the equilibrium, relative to the smallest capacity",
        value=f"{error:.1e} off",
        group=group,
    )
    yield measured(DEVIATION, found.gain, tolerance, text, group=group)
    text = f"the planner's is {found.optimal_welfare:.9g}"
    yield shown("welfare", found.welfare, text, group=group)
    if found.ratio is not None:
        claimed = f"; the paper's bound is {found.least_ratio:.6f}" if found.least_ratio is not None else ""
        yield shown("welfare ratio", found.ratio, f"of the optimum{claimed}", group=group)
    closed = f"; closed: {', '.join(found.closed)}" if found.closed else ""
    text = f"purchases minus supply on an edge, relative to its capacity{closed}"
    if found.imbalance is not None:  # the imbalance is unknown if a player did not report its bids
        yield measured(FEASIBILITY, found.imbalance, CLEARING_ROUNDING, text, group=group)
        text = "sum of taxes, relative to the value of total capacity"
        yield measured(
            TAXES, relative_error(found.tax_sum, found.tax_scale), CLEARING_ROUNDING, text, group=group
        )
    text = "largest loss from taking part, relative to the value of the smallest capacity"
    yield measured(RATIONALITY, found.loss, tolerance, text, group=group)
