"""The weights and price scale of each summary variant. The module ``weights`` derives the formulas."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.goods.private_contraction import MARGIN

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.node.protocol.part import AgentId

# The default cap on weights. With 0.49 a dominant agent makes a run three to five times as long, and with
# 0.40 the other agents' weights are too large.
CAP = 0.45


def most_capped(cap: float) -> int:
    """Return how many of the largest curvature midpoints are needed: one more than can be capped."""
    return math.floor(1.0 / cap) + 1


@dataclass(frozen=True, slots=True)
class GoodStatistics:
    """The network-wide curvature statistics of one good, or of all goods together."""

    agents: int
    mid: float  # the midpoint of this agent's curvature range
    low_sum: float
    mid_sum: float
    high_max: float
    low_min: float
    ratio: float  # the largest (hi_i - lo_i) / (hi_i + lo_i)
    top: tuple[float, ...]  # the largest midpoints, descending
    others: float  # the sum of the other agents' midpoints
    # The sum, count and largest values of the midpoints behind each tree neighbour.
    behind: Mapping[AgentId, tuple[float, int, tuple[float, ...]]]


@dataclass(frozen=True, slots=True)
class VariantParameters:
    """The weights, price scale and contraction bound that a variant chooses for one good."""

    weight: float
    rest: float
    delta: float
    spread: float  # m = max |1-G| over all agents
    limit: float
    largest: float  # the largest weight of any agent
    behind: Mapping[AgentId, float]  # the total weight behind each tree neighbour
    stretch: float = 1.0


def anchored(column: GoodStatistics, contract: Mapping[str, Any], scalar: bool) -> VariantParameters:
    """Choose w_i = mid_i / sum of mid_j and, by default, delta = sum of mid_j. Then L <= max |1-G|."""
    total = column.mid_sum
    delta = float(contract.get("delta", total))
    ends = [total / delta * (1.0 - column.ratio), total / delta * (1.0 + column.ratio)]
    spread = max(abs(1.0 - g) for g in ends)
    return VariantParameters(
        weight=column.mid / total,
        # Computing 1 - w_i would lose precision when w_i is close to 1.
        rest=column.others / total,
        delta=delta,
        spread=spread,
        limit=spread,
        largest=column.top[0] / total,
        behind={j: middles / total for j, (middles, _, _) in column.behind.items()},
    )


def plain(column: GoodStatistics, contract: Mapping[str, Any], scalar: bool) -> VariantParameters:
    """Choose w_i = 1/N and, by default, delta = 1.02 N max hi / 2. Demands are rescaled by N/(N-1).

    Raises:
        ValueError: for fewer than three agents.
    """
    n = column.agents
    if n < 3:
        raise ValueError(f"variant 'plain' needs at least 3 agents, got {n}")
    delta = float(contract.get("delta", (1.0 + MARGIN) * n * column.high_max / 2.0))
    stretch = n / (n - 1)
    ends = (n * column.low_min / (stretch * delta), n * column.high_max / (stretch * delta))
    return VariantParameters(
        weight=1.0 / n,
        rest=(n - 1) / n,
        delta=delta,
        spread=max(abs(1.0 - g) for g in ends),
        limit=echoed(ends, 1.0 / n, scalar),
        largest=1.0 / n,
        behind={j: agents / n for j, (_, agents, _) in column.behind.items()},
        stretch=stretch,
    )


def weighted(column: GoodStatistics, contract: Mapping[str, Any], scalar: bool) -> VariantParameters:
    """Choose w_i = min(cap, s mid_i) and, by default, delta = max hi_i/w_i.

    Raises:
        ValueError: for a cap that is not below 1/2, or with which the weights cannot sum to 1.
    """
    cap = float(contract.get("cap", CAP))
    if not 0 < cap < 0.5 or cap * column.agents < 1:
        raise ValueError(
            f"variant 'weighted': no weights of {column.agents} agents below a cap of {cap} sum to 1; "
            "expected a cap below 1/2 and at least 1/N"
        )
    scale, capped = water_level(column.mid_sum, column.top, cap)
    low, high = 1.0 - column.ratio, 1.0 + column.ratio
    # The default is the largest hi_i/w_i over capped and uncapped agents.
    delta = float(contract.get("delta", high * max(1.0 / scale, column.top[0] / cap)))
    # Pairs (G at the midpoint, weight): one per capped agent, and one for all uncapped agents.
    groups = [(mid / (cap * delta), cap) for mid in column.top[:capped]]
    if capped < len(column.top):
        groups.append((1.0 / (scale * delta), min(cap, scale * column.top[capped])))
    weight = min(cap, scale * column.mid)

    def behind(middles: float, largest: tuple[float, ...]) -> float:
        return scale * middles - math.fsum(max(0.0, scale * mid - cap) for mid in largest)

    return VariantParameters(
        weight=weight,
        rest=1.0 - weight,
        delta=delta,
        spread=max(max(abs(1.0 - g * low), abs(1.0 - g * high)) for g, _ in groups),
        limit=max(echoed((g * low, g * high), w, scalar) for g, w in groups),
        largest=max(w for _, w in groups),
        behind={j: behind(middles, largest) for j, (middles, _, largest) in column.behind.items()},
    )


def water_level(total: float, top: tuple[float, ...], cap: float) -> tuple[float, int]:
    """Solve sum of min(cap, s mid_i) = 1, and return s and the number of capped agents.

    Args:
        total: the sum of all midpoints.
        top: the largest midpoints in descending order: all of them, or more than can be capped.
        cap: a number below 1 for which a solution exists.
    """
    capped = 0
    while True:
        scale = (1.0 - capped * cap) / (total - math.fsum(top[:capped]))
        # Allow for rounding: if all other agents are capped, the last weight may equal the cap exactly.
        if capped == len(top) or scale * top[capped] <= cap * (1.0 + 1e-12):
            return scale, capped
        capped += 1


def echoed(ends: tuple[float, float], weight: float, scalar: bool) -> float:
    """Return the maximum of |1-G| + G w/(1-w). For matrices the two terms are maximised separately."""
    echo = weight / (1.0 - weight)
    if scalar:
        return max(abs(1.0 - g) + g * echo for g in ends)
    return max(abs(1.0 - g) for g in ends) + ends[1] * echo


# Each function takes the statistics, the public rules, and whether curvature is a scalar or a matrix.
VARIANTS = {"anchored": anchored, "weighted": weighted, "plain": plain}
