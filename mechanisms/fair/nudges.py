"""The extra message that makes the truth the only equilibrium: ask for a little more or less than the share.

Source: (5.16) and theorem 5.1 of the thesis' chapter 5. Beside its type an agent says a number y between -d
and d. It gets y more than its share and pays for it what a unit is worth at the margin to the type that it
reports; for y = -d and d itself it pays more than anything is worth. To an agent that tells the truth, y = 0
is best. One that does not would like y as near to d as there are numbers, so it has no best message, and no
equilibrium has a lie in it, if messages are continuous. ``mechanisms.fair.equilibria`` shows what comes of it
if they are not.
"""

from __future__ import annotations

import functools
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.mechanisms.fair import cycles
from vicinal.mechanisms.fair.allocation import SharingProblem, allocate
from vicinal.mechanisms.fair.beliefs import others
from vicinal.mechanisms.fair.interim import expected, gains, joined
from vicinal.mechanisms.fair.valuations import PARABOLAS, slope

if TYPE_CHECKING:
    from vicinal.mechanisms.fair.beliefs import Beliefs, Counts

# What the bound is found to.
EXACT = 1e-9


def held_back(setting: SharingProblem, agents: int, most: float) -> SharingProblem:
    """The setting in which shares are given: what is asked for beside them is there, and nobody falls below
    the minimum."""
    capacity = setting.capacity if setting.form == "grid" else setting.capacity - agents * most
    return replace(setting, capacity=capacity, minimum=setting.minimum + most)


def price(setting: SharingProblem, share: float, kind: int) -> float:
    """What a unit beside its share costs an agent that reported this type."""
    return slope(setting.form, share, setting.types[kind])


def extra(setting: SharingProblem, share: float, kind: int, nudge: float, most: float) -> float:
    """What an agent pays for its nudge; at the bound more than any share is worth."""
    if abs(nudge) >= most:
        return 10.0 * PARABOLAS[setting.form].highest(setting.types[-1])
    return nudge * price(setting, share, kind)


def only_truth(setting: SharingProblem, beliefs: Beliefs, agents: int, most: float) -> bool:
    """Whether nudges up to ``most`` leave the truth an equilibrium, and no other one."""
    held = held_back(setting, agents, most)
    if held.capacity <= agents * held.minimum and setting.form != "grid":
        return False
    bounds = gains(held, beliefs, agents)
    room = cycles.room(bounds)
    paid = cycles.spread(bounds, room)
    pairs = [(k, j) for k in range(len(paid)) for j in range(len(paid)) if j != k]
    return room > 0.0 and all(
        _pays(held, beliefs, agents, k, j, most) < bounds[k][j] - (paid[k] - paid[j]) for k, j in pairs
    )


def _pays(setting: SharingProblem, beliefs: Beliefs, agents: int, true: int, said: int, most: float) -> float:
    """The most that an agent of type ``true`` gains by a nudge if it reports ``said``; infinite unless it
    gains more the nearer it comes to the bound, whatever the others report."""
    theta = setting.types[true]

    def share(n: Counts) -> float:
        return allocate(setting, joined(n, said))[said]

    def wish(n: Counts, nudge: float) -> float:
        return slope(setting.form, share(n) + nudge, theta) - price(setting, share(n), said)

    up = true > said
    edge = most if up else -most
    for n in others(beliefs, agents, true):
        if slope(setting.form, share(n) + most, theta) <= 0.0 or (wish(n, edge) > 0.0) is not up:
            return float("inf")
    return expected(
        beliefs,
        agents,
        true,
        lambda n: (
            setting.value(share(n) + edge, true)
            - setting.value(share(n), true)
            - edge * price(setting, share(n), said)
        ),
    )


@functools.lru_cache(maxsize=16)
def bound(setting: SharingProblem, beliefs: Beliefs, agents: int) -> float:
    """The d up to which nudges leave the truth as the only equilibrium; 0: there is none."""
    if setting.form == "linear":
        return 0.0  # a unit is worth the same to whoever says so, however much it has
    low, high = 0.0, setting.capacity / agents if setting.form != "grid" else setting.types[-1]
    while high - low > EXACT * high:
        middle = 0.5 * (low + high)
        low, high = (middle, high) if only_truth(setting, beliefs, agents, middle) else (low, middle)
    return low
