"""Taxes under which the truth is best whatever the others report, for two types.

Source: section 3 of the thesis' chapter 5. What an agent faces is fixed by the others' reports: what it gets
as one of the high type and as one of the low type. Nothing ties the taxes of one agent to those of another,
so each of them follows from the reports alone.
"""

from __future__ import annotations

import functools
from dataclasses import dataclass

from vicinal.mechanisms.fair.allocation import SharingProblem, allocate
from vicinal.mechanisms.fair.valuations import slope, value

LOW, HIGH = 0, 1
# What a difference of values may be below zero by rounding, relative to the values.
ROUNDING = 1e-12
# Steps between no fairness and as much as there can be, to find where truth stops being best.
STEPS = 64


@dataclass(frozen=True, slots=True)
class Choice:
    """What an agent chooses between by its report, the others' being fixed.

    Attributes:
        amounts: what it gets, by report. worth: worth[report][type]: what that is worth to whom.
    """

    amounts: tuple[float, float]
    worth: tuple[tuple[float, float], tuple[float, float]]

    @property
    def least(self) -> float:
        """What the high report must cost more, that the low type does not want it."""
        return self.worth[HIGH][LOW] - self.worth[LOW][LOW]

    @property
    def most(self) -> float:
        """What it may cost more, that the high type still wants it."""
        return self.worth[HIGH][HIGH] - self.worth[LOW][HIGH]

    @property
    def room(self) -> float:
        """Delta: there are taxes that make the truth best if it is not below 0."""
        return self.most - self.least

    @property
    def truthful(self) -> bool:
        """Whether there are, but for rounding."""
        return self.room >= -ROUNDING * max(map(abs, (*self.worth[LOW], *self.worth[HIGH])))

    def taxes(self, *, strict: bool = False) -> tuple[float, float]:
        """The highest that leave nobody worse off than without the mechanism, by report.

        Args:
            strict: the high report costs as much more as is half way between the least and the most, so that
                both types lose by a lie; else the most, and the high type is as well off with the low report.
        Raises:
            ValueError: if none make the truth best.
        """
        if not self.truthful:
            raise ValueError(
                f"no taxes make truthful reporting optimal: Delta = {self.room:.6g}, expected >= 0"
            )
        more = 0.5 * (self.least + self.most) if strict else self.most
        low = min(self.worth[LOW][LOW], self.worth[HIGH][HIGH] - more)
        return low, low + more


def choice(setting: SharingProblem, agents: int, high: int) -> Choice:
    """What an agent chooses between where ``high`` of the others are of the high type.

    Raises:
        ValueError: unless there are two types.
    """
    if len(setting.types) != 2:
        raise ValueError(f"{len(setting.types)} types; expected two")
    as_low = allocate(setting, (agents - high, high))[LOW]
    as_high = allocate(setting, (agents - high - 1, high + 1))[HIGH]

    def worth(x: float) -> tuple[float, float]:
        return setting.value(x, LOW), setting.value(x, HIGH)

    return Choice((as_low, as_high), (worth(as_low), worth(as_high)))


@functools.lru_cache(maxsize=1 << 12)
def witness(setting: SharingProblem, agents: int) -> int | None:
    """How many of the others are of the high type where no taxes make the truth best; None: nowhere."""
    return next((k for k in range(agents) if not choice(setting, agents, k).truthful), None)


@functools.lru_cache(maxsize=256)
def largest_eps(setting: SharingProblem, agents: int) -> float | None:
    """eps_max: up to it there are taxes that make the truth best, whatever the others report.

    Returns:
        None if there is no end to it: with a minimum that everybody gets there is an eps from which on nobody
        gets more, and reports do not matter.
    """
    same = _same_for_all(setting, agents)
    end = 0.5 / setting.value(setting.largest_share, HIGH)
    while witness(setting.at(end), agents) is None:
        if same is not None and end >= same:
            break
        end *= 2.0
    below = 0.0
    for step in range(1, STEPS + 1):
        above = end * step / STEPS
        if witness(setting.at(above), agents) is not None:
            break
        below = above
    else:
        return None
    while below < (middle := 0.5 * (below + above)) < above:
        if witness(setting.at(middle), agents) is None:
            below = middle
        else:
            above = middle
    return below


def _same_for_all(setting: SharingProblem, agents: int) -> float | None:
    """The eps from which on everybody gets the minimum, whatever anybody reports; None if there is none."""
    least = setting.minimum
    if least == 0.0:
        return None
    price = 2.0 * setting.cost * agents * least
    limits = [
        0.5 * (1.0 - price / slope(setting.form, least, theta)) / value(setting.form, least, theta)
        for theta in setting.types
        if slope(setting.form, least, theta) > 0.0
    ]
    return max(limits, default=0.0)
