"""The checks that ``vicinal check`` applies to a recorded run of a network mechanism."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, cast

import numpy as np

from vicinal.interface._comparison import relative_error
from vicinal.interface.checks import (
    DEVIATION,
    EFFICIENCY,
    FEASIBILITY,
    RATIONALITY,
    TAXES,
    Check,
    inapplicable,
    measured,
)
from vicinal.mechanisms.goods._evaluation.checking import convex_planner
from vicinal.mechanisms.network._evaluation import cvxpy_optimum, outcome_measures
from vicinal.mechanisms.network._evaluation.assumptions import find_monopolists, find_waived_guarantees
from vicinal.mechanisms.network._evaluation.game_contracts import build_game_contracts
from vicinal.mechanisms.network._evaluation.incentives import (
    NEGLIGIBLE_GAIN,
    agent_stakes,
    measure_incentives,
)
from vicinal.mechanisms.network._evaluation.iteration_metrics import worst_recorded_overload
from vicinal.mechanisms.network._evaluation.optimum import build_welfare_program, solve_welfare_program
from vicinal.mechanisms.network._evaluation.recompute import check_reported_results, tabulate_final_quotes
from vicinal.mechanisms.network._protocol.contracts.contract import AllocationAndTax
from vicinal.mechanisms.network._protocol.prices import best_response
from vicinal.mechanisms.network._protocol.schema import NetworkRules, network_results
from vicinal.runner.errors import UserError

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from vicinal.mechanisms.network._evaluation.optimum import NetworkOptimum
    from vicinal.mechanisms.network._protocol.contracts.contract import NetworkContract, Tables
    from vicinal.runner._judge.recorded_run import RecordedRun

# The largest relative difference at which the optima found by cvxpy and by vicinal's solver count as equal.
OPTIMA_TOLERANCE = 1e-6
# The search for profitable deviations covers at most this many agents (about 1 ms each).
MAX_SEARCHED_AGENTS = 400
# The number of random messages that the search tries for each agent.
RANDOM_MESSAGE_TRIES = 40


def check_network_run(evidence: RecordedRun) -> list[Check]:
    """Return the checks that are specific to network runs."""
    return list(generate_checks(evidence))


def generate_checks(evidence: RecordedRun) -> Iterator[Check]:
    """Yield the checks of a network run, the cheapest first.

    Raises:
        UserError: if the agents' reports are not from a network run, or cvxpy is missing.
    """
    _check_all_reported(evidence)
    try:
        contracts = build_game_contracts(evidence.loaded.game())
    except ValueError as error:
        raise UserError(
            f"{evidence.directory}: the agents with a result do not form a valid game: {error}"
        ) from None
    try:
        shares, tables, gap = _collect_final_state(evidence, contracts)
        accounts = check_reported_results(
            _rules(evidence), contracts, network_results(evidence.results), tables
        )
    except (LookupError, TypeError, ValueError, AttributeError) as error:
        raise UserError(
            f"{evidence.directory}: the agents' reports are not from a network mechanism: {error!r}"
        ) from None
    yield accounts
    optimum = solve_welfare_program(
        build_welfare_program(contracts), {i: c.valuation for i, c in contracts.items()}
    )
    promised = _guaranteed_accuracy(
        evidence, outcome_measures.allocation_error_scale(contracts, optimum.allocation)
    )
    prices = {i: float(result["price"]) for i, result in network_results(evidence.results).items()}
    yield from [
        _check_efficiency(evidence, contracts, shares, optimum, gap),
        _check_no_deviation_gain(contracts, shares, tables, find_monopolists(contracts, optimum)),
        _check_feasibility(evidence, contracts, shares),
        _check_budget_balance(
            evidence,
            _outcomes_to_check(evidence, shares),
            outcome_measures.unit_values(contracts, optimum, prices),
            promised,
        ),
        _check_rationality(contracts, _outcomes_to_check(evidence, shares), promised),
        *(inapplicable(name, reason) for name, reason in find_waived_guarantees(contracts, optimum).items()),
    ]


def _rules(evidence: RecordedRun) -> NetworkRules:
    return cast("NetworkRules", evidence.rules)


def _check_all_reported(evidence: RecordedRun) -> None:
    """Check that every participant reported a result.

    Raises:
        UserError: if a result is missing, because the others cannot be verified without it.
    """
    for i, result in network_results(evidence.results).items():
        if result.get("agents") != len(evidence.agents):
            raise UserError(
                f"{evidence.directory}: agent {i} counted {result.get('agents')} participants, but "
                f"{len(evidence.agents)} have a result; the check needs a result from every participant"
            )


def _collect_final_state(
    evidence: RecordedRun, contracts: Mapping[str, NetworkContract]
) -> tuple[dict[str, AllocationAndTax], Tables, float]:
    """Collect the final state of a run from the agents' results. Return the allocations and taxes, the
    demands and prices by link, and the largest reported duality gap.

    Raises:
        KeyError, TypeError, ValueError: if an agent's report is incomplete.
    """
    results = network_results(evidence.results)
    shares = {}
    for i, result in results.items():
        shares[i] = AllocationAndTax(float(result["allocation"]), float(result["tax"]))
        links = sorted(result["quotes"].keys())
        if set(links) != set(contracts[i].channels):
            raise ValueError(f"agent {i} quotes on {links}, expected {list(contracts[i].channels)}")
    return shares, tabulate_final_quotes(results), max(float(result["gap"]) for result in results.values())


def _outcomes_to_check(
    evidence: RecordedRun, shares: dict[str, AllocationAndTax]
) -> list[dict[str, AllocationAndTax]]:
    """Return the allocations and taxes to check: those in the agents' results and, if the run was fully
    recorded, also those of the last recorded round.
    """
    finals = [shares]
    if evidence.missing_rounds() is None:
        at, amounts = evidence.complete("allocation")
        _, taxes = evidence.complete("tax")
        if len(at):
            last = zip(evidence.agents, amounts[-1, :, 0].tolist(), taxes[-1, :, 0].tolist(), strict=True)
            finals.append({i: AllocationAndTax(x, tax) for i, x, tax in last})
    return finals


def _guaranteed_accuracy(evidence: RecordedRun, largest: float) -> float:
    stopping = _rules(evidence)["stopping"]
    return float(stopping["tolerance"]) * max(1.0, (stopping["scale"] or 0.0) / largest)


def _check_efficiency(
    evidence: RecordedRun,
    contracts: Mapping[str, NetworkContract],
    shares: Mapping[str, AllocationAndTax],
    optimum: NetworkOptimum,
    gap: float,
) -> Check:
    """Compare the allocation with the optimum, and the welfare loss with the bound that the agents proved."""
    valuations = {i: own["valuation"] for i, own in evidence.loaded.utilities.items()}
    largest, best = outcome_measures.allocation_error_scale(contracts, optimum.allocation), optimum.allocation
    try:
        second = cvxpy_optimum.solve_with_cvxpy(contracts, valuations)
    except convex_planner.OptimumNotFound as error:
        opinion = f"not confirmed by cvxpy ({error})"
    else:
        apart = max(abs(second[i] - best[i]) for i in best) / largest
        verb = "confirmed" if apart <= OPTIMA_TOLERANCE else "reproduced only"
        opinion = f"{verb} to {apart:.1e} by cvxpy and Clarabel"
    missed = max(abs(shares[i].allocation - best[i]) for i in best) / largest
    welfare = math.fsum(contracts[i].valuation.value(shares[i].allocation) for i in shares)
    missing = optimum.welfare - welfare
    # The welfare loss may exceed the duality gap slightly, because agents shrink every allocation by a
    # relative 1e-12 to guard against rounding. With concave utilities, this shrinking costs at most the same
    # fraction of the welfare.
    proved = all(result.get("proved") for result in network_results(evidence.results).values())
    flaw = None
    if missing > gap + 2e-12 * math.fsum(
        outcome_measures.allocation_money_scale(c, best[i]) for i, c in contracts.items()
    ):
        flaw = f"the agents bounded the welfare loss by {gap:.2e}, but it is {missing:.2e}"
    promised = _guaranteed_accuracy(evidence, largest)
    return measured(
        EFFICIENCY,
        missed,
        promised,
        f"largest |x - x*| relative to the largest x*; x* meets the KKT conditions to {optimum.residual:.1e} "
        f"and is {opinion}; tolerance {promised:.3g}; welfare loss {missing:.1e}, "
        f"{'proved' if proved else 'claimed'} bound {gap:.1e} plus a safety margin of 1e-12 of each share",
        flaw,
    )


def _check_no_deviation_gain(
    contracts: Mapping[str, NetworkContract],
    shares: Mapping[str, AllocationAndTax],
    tables: Tables,
    exempt: list[str],
) -> Check:
    """Check that no agent gains by deviating while the others keep their final messages.

    At the exact equilibrium, gains are rounding errors below ``NEGLIGIBLE_GAIN`` times the stake. A run stops
    near the equilibrium, which leaves a gain proportional to the squared distance. That allowance is computed
    per agent from the quotes and allocations (``incentives.convergence_gain_bound``), not from the run's
    tolerance.
    """
    agents = sorted(set(contracts) - set(exempt))
    if not agents:
        return inapplicable(DEVIATION, "every agent fills a link alone (A4)")
    searched = {
        agents[k * len(agents) // min(len(agents), MAX_SEARCHED_AGENTS)]
        for k in range(min(len(agents), MAX_SEARCHED_AGENTS))
    }
    every = best_response.scaling_limits_by_link(contracts, tables)
    worst = -math.inf
    words = ""
    flaw = None
    left = 0.0
    stand = measure_incentives(contracts, tables, shares, agents, frozenset(searched))
    for k, i in enumerate(i for i in agents if i in searched):
        c, standing = contracts[i], stand[i]
        own, rest = (
            {name: tables[name] for name in c.channels},
            best_response.scaling_limit_of_other_links(c, every),
        )
        best = best_response.payoff_given_quotes(c, own, rest) + standing.regret
        best = max(best, _best_random_payoff(c, own, rest, k))
        has = c.valuation.value(shares[i].allocation) - shares[i].tax
        left = max(left, standing.explained / standing.stake)
        gain = (best - has - standing.explained) / standing.stake
        if gain > worst:
            worst, words = gain, f"{i} has payoff {has:.9g} and could gain {best - has:.1e}"
        if flaw is None and has - best > standing.explained + NEGLIGIBLE_GAIN * standing.stake:
            flaw = (
                f"agent {i} reports a payoff of {has:.9g}, {has - best:.1e} more than any message found gives"
            )
    whom = "every agent" if len(searched) == len(contracts) else f"{len(searched)} of {len(contracts)} agents"
    return measured(
        DEVIATION,
        max(0.0, worst),
        NEGLIGIBLE_GAIN,
        "largest gain from a unilateral deviation that is not explained by the distance from the "
        f"equilibrium, relative to the agent's stake: {words}; the distance explains "
        f"at most {left:.1e}; searched a refined grid of demands with optimal prices, "
        f"and {RANDOM_MESSAGE_TRIES} "
        f"random messages, for {whom}",
        flaw,
    )


def _best_random_payoff(contract: NetworkContract, own: Tables, rest: float, salt: int) -> float:
    """Return the highest payoff that the agent reaches by randomly changing all numbers in its messages."""
    rng, best = np.random.default_rng([len(own), salt]), -math.inf
    said = {name: own[name][contract.me] for name in contract.channels}
    for n in range(RANDOM_MESSAGE_TRIES):
        width = 3.0 if n % 2 else 0.02

        def factor(width: float = width) -> float:
            return float(10.0 ** rng.uniform(-width, width))

        y = max(contract.lowest, next(iter(said.values()))[0] * factor())
        y = min(y, best_response.max_demand(contract))
        tried = {name: (y, *(q * factor() for q in quote[1:])) for name, quote in said.items()}
        best = max(best, best_response.payoff_given_quotes(contract, own, rest, tried))
    return best


def _check_feasibility(
    evidence: RecordedRun, contracts: Mapping[str, NetworkContract], shares: Mapping[str, AllocationAndTax]
) -> Check:
    """Check that in every recorded round, both the allocations and the agents' actual usage fit all
    capacities.
    """
    profiles: list[tuple[str, dict[str, float]]] = [("end", {i: s.allocation for i, s in shares.items()})]
    where, before = "at the end", 0.0
    if (missing := evidence.missing_rounds()) is None:
        for name in ("allocation", "in_use"):
            rounds, values = evidence.complete(name)
            profiles += [
                (f"round {r}", dict(zip(evidence.agents, row[:, 0].tolist(), strict=True)))
                for r, row in zip(rounds.tolist(), values, strict=True)
            ]
        where = (
            f"at the end and in all {len(profiles) - 1} recorded profiles of allocations and amounts in use"
        )
        if earlier := evidence.record.epochs[:-1]:
            before = worst_recorded_overload(
                evidence.record, build_game_contracts(evidence.whole.game()), earlier
            )
            where += f", and in the {len(earlier)} earlier epochs"
    else:
        where = f"at the end; {missing}"
    over, when = max(
        (max(outcome_measures.worst_overload(contracts, x), _below(x)), k)
        for k, (_, x) in enumerate(profiles)
    )
    unequal = outcome_measures.largest_public_good_mismatch(contracts, profiles[0][1])
    flaw = (
        f"members of a group differ by {unequal:.2e}, but must get the same amount" if unequal > 0.0 else None
    )
    told = f", {profiles[when][0]}" if over > 0.0 else ""
    if before > over:
        over, told = before, ", in an earlier epoch"
    return measured(
        FEASIBILITY,
        over,
        0.0,
        f"largest excess over a capacity, relative to it{told}, {where}; every allocation is scaled to "
        "fit, so no excess is allowed",
        flaw,
    )


def _below(amounts: Mapping[str, float]) -> float:
    return max(0.0, -min(amounts.values()))


def _check_budget_balance(
    evidence: RecordedRun,
    finals: list[dict[str, AllocationAndTax]],
    prices: Mapping[str, float],
    promised: float,
) -> Check:
    """Check that the taxes sum to zero. If the run asks only for weak budget balance, a surplus also passes.

    Settled taxes must balance up to rounding. The last recorded step uses the previous step's factor as its
    guess, so its imbalance may be as large as the run's tolerance.
    """
    weak, sums = (
        _rules(evidence)["balance"] == "weak",
        [outcome_measures.tax_sums(shares) for shares in finals],
    )
    if weak and _rules(evidence)["mechanism"] == "linear" and _has_groups(evidence):
        return inapplicable(TAXES, "weak balance is claimed for linear constraints without groups only")
    parts = [
        0.0 if weak and total >= 0.0 else outcome_measures.relative_budget_imbalance(shares, prices)
        for (total, _), shares in zip(sums, finals, strict=True)
    ]
    flaw, before = None, max(outcome_measures.BALANCE_TOLERANCE, promised)
    # The taxes of the last recorded iteration do not balance exactly, because its refunds use the previous
    # iteration's factor for scaling demands. The imbalance is proportional to the payments before refunds. So
    # accept an imbalance that is small relative to those payments, even if it is large relative to the net
    # taxes.
    paid = math.fsum(prices[i] * share.allocation for i, share in finals[-1].items())
    if min(parts[-1], relative_error(sums[-1][0], paid)) > before:
        flaw = (
            f"in the last recorded step taxes sum to {sums[-1][0]:.2e}, a relative imbalance of "
            f"{parts[-1]:.1e}; the tolerance is {before:.1e}"
        )
    what = "weak balance: the deficit" if weak else "|sum|"
    return measured(
        TAXES,
        parts[0],
        outcome_measures.BALANCE_TOLERANCE,
        f"sum of taxes {sums[0][0]:.2e}, {what} relative to the sum of |taxes|; after the settlement "
        "only rounding error is allowed",
        flaw,
    )


def _has_groups(evidence: RecordedRun) -> bool:
    return any(own.get("group") is not None for own in evidence.loaded.utilities.values())


def _check_rationality(
    contracts: Mapping[str, NetworkContract], finals: list[dict[str, AllocationAndTax]], promised: float
) -> Check:
    """Check that no agent is worse off than with no allocation and no tax."""
    worst = -math.inf
    gain = 0.0
    who = ""
    for shares in finals:
        at_stake = agent_stakes(contracts, shares)
        for i, gained in outcome_measures.participation_gains(contracts, shares).items():
            if (loss := -gained / at_stake[i]) > worst:
                worst, gain, who = loss, gained, i
    if not who:
        return inapplicable(RATIONALITY, "the utility of not participating is minus infinity")
    return measured(
        RATIONALITY,
        worst,
        promised,
        f"largest loss from participating, relative to the agent's stake ({who} gains {gain:.4g}); "
        "no agent loses at the exact equilibrium, so the run's tolerance applies",
    )
