"""How a network run ended, judged against the planner's optimum and by what the mechanism promises."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal.interface._comparison import relative
from vicinal.mechanisms.network.agent.facts import contract_of
from vicinal.mechanisms.network.agent.restriction import among
from vicinal.mechanisms.network.contracts.contract import Share
from vicinal.mechanisms.network.contracts.linear import LinearContract
from vicinal.mechanisms.network.judging import checks
from vicinal.mechanisms.network.judging._assumptions import ZERO, find_monopolists, find_waivers
from vicinal.mechanisms.network.judging.in_one_place import gather
from vicinal.mechanisms.network.judging.incentives import AgentIncentives, standings
from vicinal.mechanisms.network.judging.optimum import program, solve
from vicinal.mechanisms.network.judging.record import with_record

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from vicinal.interface.game import FinishedRun, Game
    from vicinal.mechanisms.network.contracts.contract import NetworkContract
    from vicinal.runner.judge.components import Component

# Best responses searched at the end of a run; about a millisecond each.
SEARCHES = 1000


def contracts_of(game: Game, agents: Collection[str] | None = None) -> dict[str, NetworkContract]:
    """Everybody's side of the mechanism; what no agent has.

    Args:
        game: with everybody.
        agents: who takes part; links are those of them. None: all.
    Raises:
        ValueError: if these cannot play without the others.
    """
    there = frozenset(game.private if agents is None else agents)
    contracts = {
        i: contract_of(i, game.rules, among(i, game.rules, own, there))
        for i, own in game.private.items()
        if i in there
    }
    if game.rules.get("corners"):
        proposals = [c.propose_scales() for c in contracts.values()]
        agreed = [max(column) for column in zip(*proposals, strict=True)]
        for c in contracts.values():
            c.adopt_scales(agreed, game.rules["relative"])
    return dict(contracts)


def judge(run: FinishedRun) -> dict[str, Any]:
    """Compare what the agents came to with the planner's optimum: of each part of the network by itself.

    Returns:
        balance, price_rule: what was played.
        steps: of the mechanism; moves: of the prices in each; depth: rounds that a table takes; play_rounds:
            of all of them. Where the network has fallen into parts, of the one that took most steps.
        allocation, optimal_allocation, prices: agent -> [number]; prices are net ones, a unit.
        taxes: agent -> money.
        link_prices: link -> its multiplier at the optimum.
        used: link -> the part of its capacity in use at the end.
        lonely: links that fewer than two agents (groups) demand at the end.
        waivers: guarantee -> why it does not apply to this problem.
        allocation_error: max |x - x*|, relative to max x*.
        price_error: max |P_i - v_i'(x_i*)| over agents with x_i* between its bounds, relative to the largest.
        tax_sum, tax_scale: sum of taxes, and of their sizes.
        imbalance: |sum of taxes| relative to their sizes (``checks.imbalance``); with weak balance a deficit.
        welfare, optimal_welfare: sum of v_i(x_i); welfare_scale: the sum of their magnitudes.
        gap: what the agents proved to be the most welfare that is missing; the sum over parts.
        worst_payoff: the smallest v_i(x_i) - t_i - v_i(0); below 0 somebody had better stayed away.
            None if every v_i(0) is minus infinity.
        regret: the most that an agent would gain by the best one-shot deviation found from the last message;
            regret_agents: of how many agents it was searched, ids ascending.
        temptation: of these the most that one would gain beyond what its distance to rest explains, as a part
            of what it has at stake (``incentives.Standing``); None in runs from before there was this number.
        loss: of all agents the same of what one loses by taking part; likewise.
        overshoot: the largest excess over a capacity, relative, of allocations and of what was in use, in all
            recorded rounds of all epochs and at the end.
        errors, regrets: step -> allocation error; step -> largest regret, of every step, or of every k-th in
            large and long runs; of the largest part, in its last epoch. The last step is the one whose
            allocations are the outcome (with several parts it may be the one after it); its regret is that of
            what was said in it, while ``regret`` is that of the settlement. Empty without a record.
        tolerance: the promised bound on ``allocation_error``.
        proved: whether the agents proved the accuracy; else they concluded it from small residuals.
    """
    rules, results = run.game.rules, run.results
    held = [_hold(run.game, rules, part, results) for part in run.finished_components]
    worst = max(held, key=lambda h: h.allocation_error / h.tolerance)
    firsts = [results[part.reported[0]] for part in run.finished_components]
    longest = max(firsts, key=lambda r: int(r["steps"]))
    taxes = {i: float(r["tax"]) for i, r in results.items()}
    found: dict[str, Any] = {
        "balance": rules["balance"],
        "price_rule": rules["dynamics"]["rule"],
        "steps": longest["steps"],
        "moves": longest["moves"],
        "depth": longest["depth"],
        "allocation": {i: [float(r["allocation"])] for i, r in results.items()},
        "optimal_allocation": {i: [x] for h in held for i, x in h.allocation.items()},
        "prices": {i: [float(r["price"])] for i, r in results.items()},
        "taxes": taxes,
        "link_prices": {name: price for h in held for name, price in h.link_prices.items()},
        "used": {name: part for h in held for name, part in h.used.items()},
        "lonely": sorted({name for h in held for name in h.lonely}),
        "waivers": {name: reason for h in held for name, reason in h.waivers.items()},
        "welfare_scale": math.fsum(h.welfare_scale for h in held),
        "allocation_error": worst.allocation_error,
        "price_error": max(h.price_error for h in held),
        "tax_sum": math.fsum(taxes[i] for i in sorted(taxes)),
        "tax_scale": math.fsum(abs(taxes[i]) for i in sorted(taxes)),
        "imbalance": max(h.imbalance for h in held),
        "welfare": math.fsum(h.welfare for h in held),
        "optimal_welfare": math.fsum(h.optimal_welfare for h in held),
        "gap": math.fsum(float(first["gap"]) for first in firsts),
        "worst_payoff": min((h.worst_payoff for h in held if h.worst_payoff < math.inf), default=None),
        "regret": max(h.regret for h in held),
        "regret_agents": sum(h.searched for h in held),
        "temptation": max(h.temptation for h in held),
        "loss": max(h.loss for h in held),
        "overshoot": max(h.overshoot for h in held),
        "errors": {},
        "regrets": {},
        "tolerance": worst.tolerance,
        "proved": all(first["proved"] for first in firsts),
    }
    if run.record is not None and len(run.record):
        found |= with_record(run, found)
    return {
        **found,
        "play_rounds": play_rounds(found, max(part.diameter or 0 for part in run.finished_components)),
    }


def play_rounds(found: Mapping[str, Any], diameter: int) -> int:
    """Rounds of play among all, by what a result says."""
    # After the last step's factor nothing moves any more.
    more = (found["steps"] - 1) * (found["moves"] - 1) * found["depth"]
    return int(found["steps"] * (found["depth"] + diameter) + more)


@dataclass(frozen=True, slots=True)
class _NetworkComparison:
    """One part of the network, held against the optimum of all that took part in it."""

    allocation: dict[str, float]
    link_prices: dict[str, float]
    used: dict[str, float]
    lonely: list[str]
    waivers: dict[str, str]
    welfare_scale: float
    allocation_error: float
    price_error: float
    imbalance: float
    welfare: float
    optimal_welfare: float
    worst_payoff: float
    regret: float
    temptation: float
    loss: float
    searched: int
    overshoot: float
    tolerance: float


def _hold(
    game: Game, rules: Mapping[str, Any], part: Component, results: Mapping[str, Any]
) -> _NetworkComparison:
    contracts = contracts_of(game, part.agents)
    optimum = solve(program(contracts), {i: c.valuation for i, c in contracts.items()})
    sides = {i: contracts[i] for i in part.reported}
    x = {i: float(results[i]["allocation"]) for i in part.reported}
    shares = {i: Share(x[i], float(results[i]["tax"])) for i in part.reported}
    prices = {i: float(results[i]["price"]) for i in part.reported}
    largest = checks._amount_scale(contracts, optimum.allocation)
    inside = {
        i: t
        for i, t in optimum.allocation.items()
        if ZERO * largest < t < (1.0 - ZERO) * contracts[i].highest
    }
    slopes = {i: contracts[i].valuation.slope(t) for i, t in inside.items()}
    # Slopes vanish where there is enough for all; their change over the optimal amount does not.
    bends = [contracts[i].valuation.curvature(t) * t for i, t in inside.items()]
    price_error = max((abs(prices[i] - slopes[i]) for i in part.reported if i in slopes), default=0.0)
    exempt = find_monopolists(contracts, optimum)
    # What those have said and paid who were gone before they told is not known.
    searched = [i for i in part.reported if i not in exempt][:SEARCHES] if not part.unheard else []
    stand, lonely, imbalance = dict[str, AgentIncentives](), list[str](), 0.0
    if not part.unheard:
        tables = gather({i: {n: tuple(q) for n, q in results[i]["quotes"].items()} for i in part.reported})
        stand = standings(contracts, tables, shares, part.reported, frozenset(searched))
        lonely = checks.lonely(contracts, {i: float(results[i]["demand"]) for i in part.reported})
        if not _no_deficit(rules, contracts, checks.balance(shares)[0]):
            imbalance = checks.imbalance(shares, checks._unit_values(contracts, optimum, prices))
    used = checks.used_by(contracts, x)
    return _NetworkComparison(
        allocation={i: optimum.allocation[i] for i in part.reported},
        link_prices=dict(optimum.prices),
        used=used,
        lonely=lonely,
        allocation_error=max(abs(x[i] - optimum.allocation[i]) for i in part.reported) / largest,
        price_error=relative(price_error, *slopes.values(), *bends),
        waivers=find_waivers(contracts, optimum),
        welfare_scale=math.fsum(checks._worth(c, optimum.allocation[i]) for i, c in sides.items()),
        imbalance=imbalance,
        welfare=math.fsum(c.valuation.value(x[i]) for i, c in sides.items()),
        optimal_welfare=math.fsum(c.valuation.value(optimum.allocation[i]) for i, c in sides.items())
        if part.unheard
        else optimum.welfare,
        worst_payoff=min(checks.rationality(sides, shares).values()),
        regret=max((standing.regret for standing in stand.values()), default=0.0),
        temptation=max((standing.temptation for standing in stand.values()), default=0.0),
        loss=max((standing.loss for standing in stand.values()), default=0.0),
        searched=len(searched),
        overshoot=max([0.0, *(share - 1.0 for share in used.values())]),
        tolerance=rules["stopping"]["tolerance"] * max(1.0, (rules["stopping"]["scale"] or 0.0) / largest),
    )


def _no_deficit(rules: Mapping[str, Any], contracts: Mapping[str, NetworkContract], total: float) -> bool:
    """True if only "no deficit" is promised, and holds. With groups nothing is: members that dislike a public
    good are paid by those who like it, and by nobody if nobody is charged."""
    if rules["balance"] != "weak":
        return False
    return total >= 0.0 or any(
        isinstance(c, LinearContract) and c.group is not None for c in contracts.values()
    )
