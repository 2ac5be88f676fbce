"""Compute the expected value of reporting each type, for an agent that knows only its own type.

See section 5.4 of Sinha's thesis. Taxes are Bayesian incentive compatible if every type k expects to pay at
most ``gains[k][j]`` more for reporting k than for reporting j.
"""

import functools
import math
from collections.abc import Callable

from vicinal.mechanisms.fair._protocol.allocation import SharingProblem, fair_shares_by_type
from vicinal.mechanisms.fair._protocol.beliefs import (
    CommonPrior,
    Counts,
    others_count_distribution,
    type_count_distribution,
)


def counts_with_agent(counts: Counts, kind: int) -> Counts:
    """Return the number of agents of each type after adding one agent of type ``kind``."""
    return (*counts[:kind], counts[kind] + 1, *counts[kind + 1 :])


def interim_expectation(beliefs: CommonPrior, agents: int, kind: int, of: Callable[[Counts], float]) -> float:
    """Return the expected value of the function ``of``, as seen by an agent of type ``kind``. The function
    takes the number of other agents of each type.
    """
    return math.fsum(p * of(n) for n, p in others_count_distribution(beliefs, agents, kind).items())


@functools.lru_cache(maxsize=64)
def truthful_advantages(
    setting: SharingProblem, beliefs: CommonPrior, agents: int
) -> tuple[tuple[float, ...], ...]:
    """Return the expected advantage of truthful reporting, before taxes. Entry [k][j] is how much better off
    an agent of type k is by reporting k instead of j.
    """
    type_indices = range(len(setting.types))

    def advantage(k: int, j: int) -> Callable[[Counts], float]:
        def of(n: Counts) -> float:
            truthful_share = fair_shares_by_type(setting, counts_with_agent(n, k))[k]
            misreport_share = fair_shares_by_type(setting, counts_with_agent(n, j))[j]
            return setting.value(truthful_share, k) - setting.value(misreport_share, k)

        return of

    return tuple(
        tuple(
            0.0 if j == k else interim_expectation(beliefs, agents, k, advantage(k, j)) for j in type_indices
        )
        for k in type_indices
    )


def expected_share_values(setting: SharingProblem, beliefs: CommonPrior, agents: int) -> tuple[float, ...]:
    """Return each type's expected valuation of its share."""
    return tuple(
        interim_expectation(beliefs, agents, k, functools.partial(_share_value, setting, k))
        for k in range(len(setting.types))
    )


def _share_value(problem: SharingProblem, kind: int, others: Counts) -> float:
    return problem.value(fair_shares_by_type(problem, counts_with_agent(others, kind))[kind], kind)


def expected_supply_cost(setting: SharingProblem, beliefs: CommonPrior, agents: int) -> float:
    """Return the expected supply cost."""

    def cost(n: Counts) -> float:
        return setting.supply_cost(
            math.fsum(m * x for m, x in zip(n, fair_shares_by_type(setting, n), strict=True))
        )

    return math.fsum(p * cost(n) for n, p in type_count_distribution(beliefs, agents).items())


def smallest_misreport_externality(
    setting: SharingProblem, beliefs: CommonPrior, agents: int, *, supplier: bool
) -> float:
    """Return the smallest expected loss of total welfare when one agent misreports its type.

    Condition (A2) of Sinha's thesis calls this loss H.

    Together with condition (B), H > 0 is sufficient for truthful, budget-balanced taxes.

    Args:
        supplier: whether welfare includes the supply cost. The condition may be tested either way.
    """
    smallest_loss = math.inf
    for k in range(len(setting.types)):
        for j in range(len(setting.types)):
            if j != k:
                smallest_loss = min(
                    smallest_loss,
                    interim_expectation(beliefs, agents, k, _welfare_loss(setting, k, j, supplier=supplier)),
                )
    return smallest_loss


def _welfare_loss(
    problem: SharingProblem, true: int, reported: int, *, supplier: bool
) -> Callable[[Counts], float]:
    def total_welfare(n: Counts, report: int) -> float:
        shares = fair_shares_by_type(problem, counts_with_agent(n, report))
        total = math.fsum((*(m * x for m, x in zip(n, shares, strict=True)), shares[report]))
        own_value = problem.value(shares[report], true)
        others_value = math.fsum(m * problem.value(shares[k], k) for k, m in enumerate(n) if m)
        return others_value + own_value - (problem.supply_cost(total) if supplier else 0.0)

    return lambda n: total_welfare(n, true) - total_welfare(n, reported)
