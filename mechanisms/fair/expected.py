"""Taxes that make the truth best on average, for types that are drawn independently.

Source: sections 4 and 7 of the thesis' chapter 5. All that counts of a tax is then what an agent of each type
expects to pay: numbers whose differences are bounded (``mechanisms.fair.interim``). How taxes vary with the
others' reports is free; here they do not, but where that is what they are for.
"""

from __future__ import annotations

import functools
import math
from typing import TYPE_CHECKING

from vicinal.mechanisms.fair import cycles
from vicinal.mechanisms.fair.allocation import SharingProblem, allocate
from vicinal.mechanisms.fair.dominant import HIGH, LOW
from vicinal.mechanisms.fair.interim import gains, supply, worth

if TYPE_CHECKING:
    from vicinal.mechanisms.fair.beliefs import Beliefs, Counts

# What is below 0 by no more than this is rounding, relative to what shares are worth.
ROUNDING = 1e-11


class NotTruthful(ValueError):
    """No taxes make the truth best on average."""


def balanced(setting: SharingProblem, beliefs: Beliefs, counts: Counts) -> tuple[float, ...]:
    """Taxes by type that add up to zero whatever is reported, and leave as much room for the truth as any do.

    Everybody pays an amount of its type's, which the others get in equal parts (Arrow; d'Aspremont and
    Gerard-Varet).

    Raises:
        NotTruthful: if none make the truth best.
    """
    agents = sum(counts)
    own = _own(setting, beliefs, agents)
    pool = math.fsum(n * z for n, z in zip(counts, own, strict=True))
    return tuple((agents * z - pool) / (agents - 1) for z in own)


@functools.lru_cache(maxsize=64)
def _own(setting: SharingProblem, beliefs: Beliefs, agents: int) -> tuple[float, ...]:
    bounds = gains(setting, beliefs, agents)
    return cycles.spread(bounds, _room(setting, beliefs, agents))


def _room(setting: SharingProblem, beliefs: Beliefs, agents: int) -> float:
    """Raises NotTruthful, naming two types that would lie, or that more than two are in it."""
    bounds = gains(setting, beliefs, agents)
    room = cycles.room(bounds)
    if room < -ROUNDING * max(worth(setting, beliefs, agents)):
        pairs = [(bounds[k][j] + bounds[j][k], k, j) for k in range(len(bounds)) for j in range(k)]
        missing, k, j = min(pairs)
        who = f"types {setting.types[j]:g} and {setting.types[k]:g}: one of them gains by reporting the other"
        if missing >= 0.0:
            who = "a cycle of more than two types, each gaining by reporting the next"
        raise NotTruthful(f"no taxes make truthful reporting optimal in expectation for {who}")
    return room


@functools.lru_cache(maxsize=64)
def least(setting: SharingProblem, beliefs: Beliefs, agents: int, margin: float) -> tuple[float, ...]:
    """Two types: the smallest taxes >= 0, together, that pay for the supply and ``margin``; the same whatever
    the others report.

    Raises:
        NotTruthful: if none make the truth best.
    """
    _room(setting, beliefs, agents)
    bounds, p = gains(setting, beliefs, agents), beliefs.prior[HIGH]
    lowest, highest = -bounds[LOW][HIGH], bounds[HIGH][LOW]  # of t_H - t_L
    more = lowest if lowest > 0.0 else min(0.0, highest)
    needed = supply(setting, beliefs, agents) + margin
    if more >= 0.0:
        low = (max(needed, agents * p * more) - agents * p * more) / agents
        return low, low + more
    high = (max(needed, -agents * (1.0 - p) * more) + agents * (1.0 - p) * more) / agents
    return high - more, high


def most(setting: SharingProblem, beliefs: Beliefs, counts: Counts, *, afterwards: bool) -> tuple[float, ...]:
    """Two types: the highest taxes under which nobody is worse off for taking part.

    Args:
        afterwards: whatever the others turn out to be; else in expectation, with taxes that do not depend on
            them.
    Raises:
        NotTruthful: if none make the truth best, or the high type would have to be paid afterwards.
    """
    agents = sum(counts)
    _room(setting, beliefs, agents)
    low, high = worth(setting, beliefs, agents)
    highest = gains(setting, beliefs, agents)[HIGH][LOW]
    if not afterwards:
        return low, min(high, low + highest)
    rent = max(0.0, high - low - highest)
    shares = allocate(setting, counts)
    if rent > (poorest := _poorest(setting, agents)):
        raise NotTruthful(
            f"the high type's information rent, {rent:.6g}, exceeds the lowest value of its share, "
            f"{poorest:.6g}, so taxes of this form would be negative"
        )
    return setting.value(shares[LOW], LOW), setting.value(shares[HIGH], HIGH) - rent


@functools.lru_cache(maxsize=64)
def _poorest(setting: SharingProblem, agents: int) -> float:
    """The least that the share of a high type may be worth to it."""
    return min(setting.value(allocate(setting, (agents - m, m))[HIGH], HIGH) for m in range(1, agents + 1))
