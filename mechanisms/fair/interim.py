"""Compute the expected value of reporting each type, for an agent that knows only its own type.

See section 5.4 of Sinha's thesis. Taxes are Bayesian incentive compatible if every type k expects to pay at
most ``gains[k][j]`` more for reporting k than for reporting j.
"""

from __future__ import annotations

import functools
import math
from typing import TYPE_CHECKING

from vicinal.mechanisms.fair.allocation import SharingProblem, allocate
from vicinal.mechanisms.fair.beliefs import Beliefs, Counts, everybody, others

if TYPE_CHECKING:
    from collections.abc import Callable


def joined(counts: Counts, kind: int) -> Counts:
    """Return the number of agents of each type after adding one agent of type ``kind``."""
    return (*counts[:kind], counts[kind] + 1, *counts[kind + 1 :])


def expected(beliefs: Beliefs, agents: int, kind: int, of: Callable[[Counts], float]) -> float:
    """Return the expected value of the function ``of``, as seen by an agent of type ``kind``. The function
    takes the number of other agents of each type.
    """
    return math.fsum(p * of(n) for n, p in others(beliefs, agents, kind).items())


@functools.lru_cache(maxsize=64)
def gains(setting: SharingProblem, beliefs: Beliefs, agents: int) -> tuple[tuple[float, ...], ...]:
    """Return the expected advantage of truthful reporting, before taxes. Entry [k][j] is how much better off
    an agent of type k is by reporting k instead of j.
    """
    numbers = range(len(setting.types))

    def more(k: int, j: int) -> Callable[[Counts], float]:
        def of(n: Counts) -> float:
            truth, lie = allocate(setting, joined(n, k))[k], allocate(setting, joined(n, j))[j]
            return setting.value(truth, k) - setting.value(lie, k)

        return of

    return tuple(
        tuple(0.0 if j == k else expected(beliefs, agents, k, more(k, j)) for j in numbers) for k in numbers
    )


def worth(setting: SharingProblem, beliefs: Beliefs, agents: int) -> tuple[float, ...]:
    """Return each type's expected valuation of its share."""
    return tuple(
        expected(beliefs, agents, k, functools.partial(_share_worth, setting, k))
        for k in range(len(setting.types))
    )


def _share_worth(setting: SharingProblem, kind: int, others: Counts) -> float:
    return setting.value(allocate(setting, joined(others, kind))[kind], kind)


def supply(setting: SharingProblem, beliefs: Beliefs, agents: int) -> float:
    """Return the expected supply cost."""

    def cost(n: Counts) -> float:
        return setting.supply_cost(math.fsum(m * x for m, x in zip(n, allocate(setting, n), strict=True)))

    return math.fsum(p * cost(n) for n, p in everybody(beliefs, agents).items())


def externality(setting: SharingProblem, beliefs: Beliefs, agents: int, *, supplier: bool) -> float:
    """Return the smallest expected loss of total welfare when one agent misreports its type.

    Condition (A2) of Sinha's thesis calls this loss H.

    Together with condition (B), H > 0 is sufficient for truthful, budget-balanced taxes.

    Args:
        supplier: whether welfare includes the supply cost. The condition may be tested either way.
    """
    least = math.inf
    for k in range(len(setting.types)):
        for j in range(len(setting.types)):
            if j != k:
                least = min(least, expected(beliefs, agents, k, _lost(setting, k, j, supplier=supplier)))
    return least


def _lost(setting: SharingProblem, true: int, said: int, *, supplier: bool) -> Callable[[Counts], float]:
    def together(n: Counts, report: int) -> float:
        shares = allocate(setting, joined(n, report))
        total = math.fsum((*(m * x for m, x in zip(n, shares, strict=True)), shares[report]))
        own = setting.value(shares[report], true)
        every = math.fsum(m * setting.value(shares[k], k) for k, m in enumerate(n) if m)
        return every + own - (setting.supply_cost(total) if supplier else 0.0)

    return lambda n: together(n, true) - together(n, said)
