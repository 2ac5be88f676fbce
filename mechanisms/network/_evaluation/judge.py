"""Evaluate a finished network run against the planner's optimum and the mechanism's guarantees."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal.interface._comparison import relative_error
from vicinal.mechanisms.network._evaluation import outcome_measures
from vicinal.mechanisms.network._evaluation.assumptions import (
    ZERO_AMOUNT_FRACTION,
    find_monopolists,
    find_waived_guarantees,
)
from vicinal.mechanisms.network._evaluation.game_contracts import build_game_contracts
from vicinal.mechanisms.network._evaluation.incentives import AgentIncentives, measure_incentives
from vicinal.mechanisms.network._evaluation.iteration_metrics import result_fields_from_record
from vicinal.mechanisms.network._evaluation.optimum import build_welfare_program, solve_welfare_program
from vicinal.mechanisms.network._evaluation.plot_series import final_link_prices
from vicinal.mechanisms.network._protocol.contracts.contract import AllocationAndTax, group_quotes_by_link
from vicinal.mechanisms.network._protocol.contracts.linear import LinearContract
from vicinal.mechanisms.network._protocol.schema import (
    NetworkRules,
    RecordedNetworkResult,
    network_results,
    network_rules,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.interface.game import FinishedRun, Game
    from vicinal.mechanisms.network._protocol.contracts.contract import NetworkContract
    from vicinal.runner._judge.components import Component

# After a run, search for the best responses of at most this many agents. Each search takes about 1 ms.
MAX_SEARCHED_AGENTS = 1000


def judge(run: FinishedRun) -> dict[str, Any]:
    """Compare the agents' results with the planner's optimum, separately for each connected component.

    Returns:
        balance, price_rule: the run's settings.
        steps, moves, depth, play_rounds: the number of steps, price moves per step, rounds per exchange, and
            rounds of all steps. With several components, these describe the one with the most steps.
        allocation, optimal_allocation, prices: agent -> [number]. Prices are net prices per unit.
        taxes: each agent's tax.
        link_prices: each link's multiplier at the optimum.
        quoted_prices: the mean price that each link's users quoted in the settlement.
        used: the fraction of each link's capacity in use at the end.
        lonely: the links on which fewer than two agents (groups) have a positive final demand.
        waivers: the guarantees that do not apply to this problem, with reasons.
        allocation_error: max |x - x*|, relative to max x*.
        price_error: max |P_i - v_i'(x_i*)| over agents with interior x_i*, relative to the largest price.
        tax_sum, tax_scale: the sums of the taxes and of their absolute values.
        imbalance: see ``outcome_measures.relative_budget_imbalance``. With weak balance, only a deficit
            counts.
        welfare, optimal_welfare, welfare_scale: the sums of v_i(x_i), of v_i(x_i*), and of their magnitudes.
        gap: the agents' proved bound on the welfare loss, summed over components.
        worst_payoff: the smallest v_i(x_i) - t_i - v_i(0); None if every v_i(0) is minus infinity.
        regret: the largest gain found from a one-shot deviation at the final quotes.
        regret_agents: the number of agents searched, in order of id.
        temptation, loss: the maxima of these properties of ``incentives.AgentIncentives``, over the searched
            agents and over all agents respectively. They are None in older runs.
        overshoot: the largest relative excess of allocations or amounts in use over a capacity, in all
            recorded rounds of all epochs and at the end.
        errors, regrets: the allocation error and the largest regret by step, in the last epoch of the largest
            component; empty without a record. Long runs have regrets only for every k-th step. Both end at
            the step that gave the outcome (with several components, possibly one step later). The last regret
            refers to that step's quotes, whereas ``regret`` refers to the settlement.
        tolerance: the guaranteed bound on ``allocation_error``.
        proved: whether the agents proved the accuracy, as opposed to inferring it from small residuals.
    """
    rules, results = network_rules(run.game), network_results(run.results)
    held = [_compare_component(run.game, rules, part, results) for part in run.finished_components]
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
        "quoted_prices": final_link_prices(run.game, results),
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
        found |= result_fields_from_record(run, found)
    return {
        **found,
        "play_rounds": count_price_rounds(found, max(part.diameter or 0 for part in run.finished_components)),
    }


def count_price_rounds(found: Mapping[str, Any], diameter: int) -> int:
    """Return how many communication rounds the price iteration took, computed from the run's result."""
    # Between two iterations, agents make ``moves - 1`` extra price updates, each of which takes ``depth``
    # communication rounds. Count those rounds too.
    more = (found["steps"] - 1) * (found["moves"] - 1) * found["depth"]
    return int(found["steps"] * (found["depth"] + diameter) + more)


@dataclass(frozen=True, slots=True)
class _NetworkComparison:
    """The comparison of one connected component's outcome with the optimum for its agents."""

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


def _compare_component(
    game: Game, rules: NetworkRules, part: Component, results: Mapping[str, RecordedNetworkResult]
) -> _NetworkComparison:
    contracts = build_game_contracts(game, part.agents)
    optimum = solve_welfare_program(
        build_welfare_program(contracts), {i: c.valuation for i, c in contracts.items()}
    )
    sides = {i: contracts[i] for i in part.reported}
    x = {i: float(results[i]["allocation"]) for i in part.reported}
    shares = {i: AllocationAndTax(x[i], float(results[i]["tax"])) for i in part.reported}
    prices = {i: float(results[i]["price"]) for i in part.reported}
    largest = outcome_measures.allocation_error_scale(contracts, optimum.allocation)
    inside = {
        i: t
        for i, t in optimum.allocation.items()
        if ZERO_AMOUNT_FRACTION * largest < t < (1.0 - ZERO_AMOUNT_FRACTION) * contracts[i].highest
    }
    slopes = {i: contracts[i].valuation.slope(t) for i, t in inside.items()}
    # Price errors are measured relative to marginal utility, which is 0 if capacity is abundant. To avoid
    # dividing by 0, use the utility's curvature times the allocation as a second scale.
    bends = [contracts[i].valuation.curvature(t) * t for i, t in inside.items()]
    price_error = max((abs(prices[i] - slopes[i]) for i in part.reported if i in slopes), default=0.0)
    exempt = find_monopolists(contracts, optimum)
    # The search for profitable deviations needs every agent's final messages, so skip it if any agent's
    # result is missing.
    searched = [i for i in part.reported if i not in exempt][:MAX_SEARCHED_AGENTS] if not part.unheard else []
    stand, lonely, imbalance = dict[str, AgentIncentives](), list[str](), 0.0
    if not part.unheard:
        tables = group_quotes_by_link(
            {i: {n: tuple(q) for n, q in results[i]["quotes"].items()} for i in part.reported}
        )
        stand = measure_incentives(contracts, tables, shares, part.reported, frozenset(searched))
        lonely = outcome_measures.uncontested_links(
            contracts, {i: float(results[i]["demand"]) for i in part.reported}
        )
        if not _meets_weak_balance(rules, contracts, outcome_measures.tax_sums(shares)[0]):
            imbalance = outcome_measures.relative_budget_imbalance(
                shares, outcome_measures.unit_values(contracts, optimum, prices)
            )
    used = outcome_measures.capacity_fractions_used_by(contracts, x)
    return _NetworkComparison(
        allocation={i: optimum.allocation[i] for i in part.reported},
        link_prices=dict(optimum.prices),
        used=used,
        lonely=lonely,
        allocation_error=max(abs(x[i] - optimum.allocation[i]) for i in part.reported) / largest,
        price_error=relative_error(price_error, *slopes.values(), *bends),
        waivers=find_waived_guarantees(contracts, optimum),
        welfare_scale=math.fsum(
            outcome_measures.allocation_money_scale(c, optimum.allocation[i]) for i, c in sides.items()
        ),
        imbalance=imbalance,
        welfare=math.fsum(c.valuation.value(x[i]) for i, c in sides.items()),
        optimal_welfare=math.fsum(c.valuation.value(optimum.allocation[i]) for i, c in sides.items())
        if part.unheard
        else optimum.welfare,
        worst_payoff=min(outcome_measures.participation_gains(sides, shares).values()),
        regret=max((standing.regret for standing in stand.values()), default=0.0),
        temptation=max((standing.relative_deviation_gain for standing in stand.values()), default=0.0),
        loss=max((standing.relative_participation_loss for standing in stand.values()), default=0.0),
        searched=len(searched),
        overshoot=max([0.0, *(share - 1.0 for share in used.values())]),
        tolerance=rules["stopping"]["tolerance"] * max(1.0, (rules["stopping"]["scale"] or 0.0) / largest),
    )


def _meets_weak_balance(rules: NetworkRules, contracts: Mapping[str, NetworkContract], total: float) -> bool:
    """Return whether the run requires only weak budget balance (no deficit) and meets that requirement.

    Weak balance guarantees nothing for groups of the linear mechanism: members that dislike a public good
    receive payments, which the charges to other members need not cover.
    """
    if rules["balance"] != "weak":
        return False
    return total >= 0.0 or any(
        isinstance(c, LinearContract) and c.group is not None for c in contracts.values()
    )
