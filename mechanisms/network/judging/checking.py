"""The checks that ``vicinal check`` applies to a recorded run of a network mechanism."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, cast

import numpy as np

from vicinal.interface._comparison import relative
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
from vicinal.mechanisms.goods.checking import planner
from vicinal.mechanisms.network.contracts.contract import Share, gather
from vicinal.mechanisms.network.judging import _convex, checks
from vicinal.mechanisms.network.judging._accounts import check_accounts
from vicinal.mechanisms.network.judging._assumptions import find_monopolists, find_waivers
from vicinal.mechanisms.network.judging._contracts import contracts_of
from vicinal.mechanisms.network.judging.incentives import NEGLIGIBLE, stakes, standings
from vicinal.mechanisms.network.judging.optimum import program, solve
from vicinal.mechanisms.network.judging.record import overshoot_of
from vicinal.mechanisms.network.prices import best_response
from vicinal.mechanisms.network.schema import NetworkRules, network_results
from vicinal.runner.errors import UserError

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from vicinal.mechanisms.network.contracts.contract import NetworkContract, Tables
    from vicinal.mechanisms.network.judging.optimum import NetworkOptimum
    from vicinal.runner.judge.recorded_run import RecordedRun

# The largest relative difference at which the optima found by cvxpy and by vicinal's solver count as equal.
AGREEMENT = 1e-6
# The search for profitable deviations covers at most SEARCHED agents (about 1 ms each), and tries TRIES
# random messages for each of them.
SEARCHED, TRIES = 400, 40


def lines(evidence: RecordedRun) -> list[Check]:
    """Return the checks that are specific to network runs."""
    return list(_generate_lines(evidence))


def _generate_lines(evidence: RecordedRun) -> Iterator[Check]:
    """Yield the checks of a network run, the cheapest first.

    Raises:
        UserError: if the agents' reports are not from a network run, or cvxpy is missing.
    """
    _all_told(evidence)
    try:
        contracts = contracts_of(evidence.loaded.game())
    except ValueError as error:
        raise UserError(
            f"{evidence.directory}: the agents with a result do not form a valid game: {error}"
        ) from None
    try:
        shares, tables, gap = _ends(evidence, contracts)
        accounts = check_accounts(_rules(evidence), contracts, network_results(evidence.results), tables)
    except (LookupError, TypeError, ValueError, AttributeError) as error:
        raise UserError(
            f"{evidence.directory}: the agents' reports are not from a network mechanism: {error!r}"
        ) from None
    yield accounts
    optimum = solve(program(contracts), {i: c.valuation for i, c in contracts.items()})
    promised = _promised(evidence, checks._amount_scale(contracts, optimum.allocation))
    prices = {i: float(result["price"]) for i, result in network_results(evidence.results).items()}
    yield from [
        _efficiency(evidence, contracts, shares, optimum, gap),
        _deviation(contracts, shares, tables, find_monopolists(contracts, optimum)),
        _feasibility(evidence, contracts, shares),
        _taxes(
            evidence, _finals(evidence, shares), checks._unit_values(contracts, optimum, prices), promised
        ),
        _rationality(contracts, _finals(evidence, shares), promised),
        *(inapplicable(name, reason) for name, reason in find_waivers(contracts, optimum).items()),
    ]


def _rules(evidence: RecordedRun) -> NetworkRules:
    return cast("NetworkRules", evidence.rules)


def _all_told(evidence: RecordedRun) -> None:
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


def _ends(
    evidence: RecordedRun, contracts: Mapping[str, NetworkContract]
) -> tuple[dict[str, Share], Tables, float]:
    """Collect the final state of a run from the agents' results. Return the allocations and taxes, the
    demands and prices by link, and the largest reported duality gap.

    Raises:
        KeyError, TypeError, ValueError: if an agent's report is incomplete.
    """
    shares, quotes = {}, {}
    for i, result in network_results(evidence.results).items():
        shares[i] = Share(float(result["allocation"]), float(result["tax"]))
        said = {name: tuple(map(float, quote)) for name, quote in result["quotes"].items()}
        if set(said) != set(contracts[i].channels):
            raise ValueError(f"agent {i} quotes on {sorted(said)}, expected {list(contracts[i].channels)}")
        quotes[i] = said
    return (
        shares,
        gather(quotes),
        max(float(result["gap"]) for result in network_results(evidence.results).values()),
    )


def _finals(evidence: RecordedRun, shares: dict[str, Share]) -> list[dict[str, Share]]:
    """Return the allocations and taxes to check: those in the agents' results and, if the run was fully
    recorded, also those of the last recorded round.
    """
    finals = [shares]
    if evidence.missing_rounds() is None:
        at, amounts = evidence.complete("allocation")
        _, taxes = evidence.complete("tax")
        if len(at):
            last = zip(evidence.agents, amounts[-1, :, 0].tolist(), taxes[-1, :, 0].tolist(), strict=True)
            finals.append({i: Share(x, tax) for i, x, tax in last})
    return finals


def _promised(evidence: RecordedRun, largest: float) -> float:
    stopping = _rules(evidence)["stopping"]
    return float(stopping["tolerance"]) * max(1.0, (stopping["scale"] or 0.0) / largest)


def _efficiency(
    evidence: RecordedRun,
    contracts: Mapping[str, NetworkContract],
    shares: Mapping[str, Share],
    optimum: NetworkOptimum,
    gap: float,
) -> Check:
    """Compare the allocation with the optimum, and the welfare loss with the bound that the agents proved."""
    valuations = {i: own["valuation"] for i, own in evidence.loaded.utilities.items()}
    largest, best = checks._amount_scale(contracts, optimum.allocation), optimum.allocation
    try:
        second = _convex.network(contracts, valuations)
    except planner.NotSolved as error:
        opinion = f"not confirmed by cvxpy ({error})"
    else:
        apart = max(abs(second[i] - best[i]) for i in best) / largest
        verb = "confirmed" if apart <= AGREEMENT else "reproduced only"
        opinion = f"{verb} to {apart:.1e} by cvxpy and Clarabel"
    missed = max(abs(shares[i].allocation - best[i]) for i in best) / largest
    welfare = math.fsum(contracts[i].valuation.value(shares[i].allocation) for i in shares)
    missing = optimum.welfare - welfare
    # The welfare loss may exceed the duality gap slightly, because agents shrink every allocation by a
    # relative 1e-12 to guard against rounding. With concave utilities, this shrinking costs at most the same
    # fraction of the welfare.
    proved = all(result.get("proved") for result in network_results(evidence.results).values())
    flaw = None
    if missing > gap + 2e-12 * math.fsum(checks._worth(c, best[i]) for i, c in contracts.items()):
        flaw = f"the agents bounded the welfare loss by {gap:.2e}, but it is {missing:.2e}"
    promised = _promised(evidence, largest)
    return measured(
        EFFICIENCY,
        missed,
        promised,
        f"largest |x - x*| relative to the largest x*; x* meets the KKT conditions to {optimum.residual:.1e} "
        f"and is {opinion}; tolerance {promised:.3g}; welfare loss {missing:.1e}, "
        f"{'proved' if proved else 'claimed'} bound {gap:.1e} plus a safety margin of 1e-12 of each share",
        flaw,
    )


def _deviation(
    contracts: Mapping[str, NetworkContract], shares: Mapping[str, Share], tables: Tables, exempt: list[str]
) -> Check:
    """Check that no agent gains by deviating while the others keep their final messages.

    At the exact equilibrium, gains are rounding errors below ``NEGLIGIBLE`` times the stake. A run stops near
    the equilibrium, which leaves a gain proportional to the squared distance. That allowance is computed per
    agent from the quotes and allocations (``incentives.explained``), not from the run's tolerance.
    """
    agents = sorted(set(contracts) - set(exempt))
    if not agents:
        return inapplicable(DEVIATION, "every agent fills a link alone (A4)")
    searched = {
        agents[k * len(agents) // min(len(agents), SEARCHED)] for k in range(min(len(agents), SEARCHED))
    }
    every = best_response.limits(contracts, tables)
    worst, words, flaw, left = -math.inf, "", None, 0.0
    stand = standings(contracts, tables, shares, agents, frozenset(searched))
    for k, i in enumerate(i for i in agents if i in searched):
        c, standing = contracts[i], stand[i]
        own, rest = {name: tables[name] for name in c.channels}, best_response.rest_of(c, every)
        best = best_response.payoff(c, own, rest) + standing.regret
        best = max(best, _random(c, own, rest, k))
        has = c.valuation.value(shares[i].allocation) - shares[i].tax
        left = max(left, standing.explained / standing.stake)
        gain = (best - has - standing.explained) / standing.stake
        if gain > worst:
            worst, words = gain, f"{i} has payoff {has:.9g} and could gain {best - has:.1e}"
        if flaw is None and has - best > standing.explained + NEGLIGIBLE * standing.stake:
            flaw = (
                f"agent {i} reports a payoff of {has:.9g}, {has - best:.1e} more than any message found gives"
            )
    whom = "every agent" if len(searched) == len(contracts) else f"{len(searched)} of {len(contracts)} agents"
    return measured(
        DEVIATION,
        max(0.0, worst),
        NEGLIGIBLE,
        "largest gain from a unilateral deviation that is not explained by the distance from the "
        f"equilibrium, relative to the agent's stake: {words}; the distance explains "
        f"at most {left:.1e}; searched a refined grid of demands with optimal prices, and {TRIES} "
        f"random messages, for {whom}",
        flaw,
    )


def _random(contract: NetworkContract, own: Tables, rest: float, salt: int) -> float:
    """Return the highest payoff that the agent reaches by randomly changing all numbers in its messages."""
    rng, best = np.random.default_rng([len(own), salt]), -math.inf
    said = {name: own[name][contract.me] for name in contract.channels}
    for n in range(TRIES):
        width = 3.0 if n % 2 else 0.02

        def factor(width: float = width) -> float:
            return float(10.0 ** rng.uniform(-width, width))

        y = max(contract.lowest, next(iter(said.values()))[0] * factor())
        y = min(y, best_response._ceiling(contract))
        tried = {name: (y, *(q * factor() for q in quote[1:])) for name, quote in said.items()}
        best = max(best, best_response.payoff(contract, own, rest, tried))
    return best


def _feasibility(
    evidence: RecordedRun, contracts: Mapping[str, NetworkContract], shares: Mapping[str, Share]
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
            before = overshoot_of(evidence.record, contracts_of(evidence.whole.game()), earlier)
            where += f", and in the {len(earlier)} earlier epochs"
    else:
        where = f"at the end; {missing}"
    over, when = max((max(checks.overshoot(contracts, x), _below(x)), k) for k, (_, x) in enumerate(profiles))
    unequal = checks.unequal(contracts, profiles[0][1])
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


def _taxes(
    evidence: RecordedRun, finals: list[dict[str, Share]], prices: Mapping[str, float], promised: float
) -> Check:
    """Check that the taxes sum to zero. If the run asks only for weak budget balance, a surplus also passes.

    Settled taxes must balance up to rounding. The last recorded step uses the previous step's factor as its
    guess, so its imbalance may be as large as the run's tolerance.
    """
    weak, sums = _rules(evidence)["balance"] == "weak", [checks.balance(shares) for shares in finals]
    if weak and _rules(evidence)["mechanism"] == "linear" and _has_groups(evidence):
        return inapplicable(TAXES, "weak balance is claimed for linear constraints without groups only")
    parts = [
        0.0 if weak and total >= 0.0 else checks.imbalance(shares, prices)
        for (total, _), shares in zip(sums, finals, strict=True)
    ]
    flaw, before = None, max(checks.BALANCED, promised)
    # The taxes of the last recorded iteration do not balance exactly, because its refunds use the previous
    # iteration's factor for scaling demands. The imbalance is proportional to the payments before refunds. So
    # accept an imbalance that is small relative to those payments, even if it is large relative to the net
    # taxes.
    paid = math.fsum(prices[i] * share.allocation for i, share in finals[-1].items())
    if min(parts[-1], relative(sums[-1][0], paid)) > before:
        flaw = (
            f"in the last recorded step taxes sum to {sums[-1][0]:.2e}, a relative imbalance of "
            f"{parts[-1]:.1e}; the tolerance is {before:.1e}"
        )
    what = "weak balance: the deficit" if weak else "|sum|"
    return measured(
        TAXES,
        parts[0],
        checks.BALANCED,
        f"sum of taxes {sums[0][0]:.2e}, {what} relative to the sum of |taxes|; after the settlement "
        "only rounding error is allowed",
        flaw,
    )


def _has_groups(evidence: RecordedRun) -> bool:
    return any(own.get("group") is not None for own in evidence.loaded.utilities.values())


def _rationality(
    contracts: Mapping[str, NetworkContract], finals: list[dict[str, Share]], promised: float
) -> Check:
    """Check that no agent is worse off than with no allocation and no tax."""
    worst, gain, who = -math.inf, 0.0, ""
    for shares in finals:
        at_stake = stakes(contracts, shares)
        for i, gained in checks.rationality(contracts, shares).items():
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
