"""The fair allocation: it makes the sum of g(v_i), less what supply costs, largest; g(z) = z - eps z^2.

Source: the thesis' (5.3), (5.4). Agents of one type get the same, so an allocation is a number for each type,
and what it depends on is how many agents are of which.
"""

from __future__ import annotations

import functools
import math
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from vicinal.mechanisms.fair.valuations import PARABOLAS, value

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

# Amounts are wanted to 1e-9; the last steps cost nothing.
ENOUGH = 1e-13


@dataclass(frozen=True, slots=True)
class SharingProblem:
    """What everybody knows of what is shared, and how fairly it is to be shared.

    Attributes:
        form: of the valuation.
        types: theta of every type, ascending, > 0.
        eps: how much the better off count less, >= 0; 0: the sum of valuations.
        cost: a: supplying X in all costs a X^2 (``grid``).
        minimum: what every agent gets at least.
        capacity: what there is in all (``linear``, ``corn``).
        scaled: whether solvers use tolerances relative to the problem. Runs of version 0.1 did not.
    """

    form: str
    types: tuple[float, ...]
    eps: float = 0.0
    cost: float = 0.0
    minimum: float = 0.0
    capacity: float = 1.0
    scaled: bool = False

    @property
    def largest_share(self) -> float:
        """An upper bound on any agent's share, which serves as the scale of amounts."""
        if self.form == "grid":
            return max(2.0 * self.types[-1], self.minimum)
        return min(self.capacity, 1.0) if self.form == "corn" else self.capacity  # corn saturates at 1

    def at(self, eps: float) -> SharingProblem:
        """The same, shared by another eps."""
        return replace(self, eps=eps)

    def value(self, x: float, kind: int) -> float:
        """What x is worth to an agent of this type."""
        return value(self.form, x, self.types[kind])

    def counted(self, z: float) -> float:
        """g(z)."""
        return z - self.eps * z * z

    def supply_cost(self, total: float) -> float:
        """C."""
        return self.cost * total * total if self.form == "grid" else 0.0

    def wanted(self, price: float, kind: int) -> float:
        """What an agent of this type takes that pays the price for each unit (``grid``)."""
        return 2.0 * max(self.types[kind] - price, 0.0)

    def welfare(self, counts: tuple[int, ...]) -> float:
        """The most that valuations less the cost of supply can be; 0 if nobody is there."""
        if not any(counts):
            return 0.0
        shares = allocate(self.at(0.0), counts)
        total = math.fsum(n * x for n, x in zip(counts, shares, strict=True))
        return math.fsum(n * self.value(shares[k], k) for k, n in enumerate(counts)) - self.supply_cost(total)


@functools.lru_cache(maxsize=1 << 14)
def allocate(setting: SharingProblem, counts: tuple[int, ...]) -> tuple[float, ...]:
    """What an agent of each type gets; of types that nobody has, what one would get at the same price.

    Args:
        counts: how many agents are of which type.
    """
    if setting.form == "linear":
        return _linear(setting, counts)
    form = PARABOLAS[setting.form]

    def demands(price: float) -> list[float]:
        return [form.demand(price, theta, setting.eps, setting.minimum) for theta in setting.types]

    def excess(price: float) -> float:
        total = math.fsum(n * x for n, x in zip(counts, demands(price), strict=True))
        if setting.form == "grid":
            return 2.0 * setting.cost * total - price
        return total - setting.capacity

    dearest = max(form.slope(setting.minimum, theta) for theta in setting.types)
    enough = ENOUGH * setting.largest_share if setting.scaled else ENOUGH
    return tuple(demands(_price(excess, dearest, enough)))


def _price(excess: Callable[[float], float], dearest: float, enough: float) -> float:
    """Where a falling function crosses zero in [0, dearest]; the end where it does not.

    Secants between the two sides, the older one's value halved (Illinois), and a bisection every fourth step.
    """
    low, high = 0.0, dearest
    below = excess(low)
    if below <= 0.0:
        return low
    above = excess(high)
    if above >= 0.0:
        return high
    last = 0
    for step in range(1, 200):
        price = 0.5 * (low + high) if step % 4 == 0 else (low * above - high * below) / (above - below)
        if not low < price < high:
            break
        found = excess(price)
        if abs(found) <= enough:
            return price
        if found > 0.0:
            low, below = price, found
            above *= 0.5 if last > 0 else 1.0
            last = 1
        else:
            high, above = price, found
            below *= 0.5 if last < 0 else 1.0
            last = -1
    return high  # where no more is asked for than there is


def _linear(setting: SharingProblem, counts: tuple[int, ...]) -> tuple[float, ...]:
    """In closed form: the highest types first, until the next one would not get anything."""
    types, eps, capacity = setting.types, setting.eps, setting.capacity
    there = [k for k in reversed(range(len(types))) if counts[k]]
    if 2.0 * eps * capacity >= math.fsum(counts[k] / types[k] for k in there):
        return tuple(0.5 / (eps * theta) for theta in types)  # more than anybody wants
    served = there[:1]
    for k in there[1:]:
        if _share(setting, counts, served, k) <= 0.0:
            break
        served.append(k)
    shares = [0.0] * len(types)
    for k in served:
        shares[k] = capacity / counts[k] if len(served) == 1 else _share(setting, counts, served, k)
    return tuple(shares)


def _share(setting: SharingProblem, counts: Sequence[int], served: Sequence[int], kind: int) -> float:
    """What an agent of this type gets beside those served, or would get if it were served with them."""
    types, eps = setting.types, setting.eps
    among = [*dict.fromkeys((*served, kind))]
    if eps == 0.0:
        return 0.0  # the highest type takes it all, each of it the same
    theta = types[kind]
    apart = math.fsum(counts[k] * (theta - types[k]) / (types[k] * types[k]) for k in among)
    size = theta * theta * math.fsum(counts[k] / (types[k] * types[k]) for k in among)
    return (setting.capacity + apart / (2.0 * eps)) / size
