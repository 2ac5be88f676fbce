"""The choice of the agents' weights and the price scale in each variant of the summary mechanism. The module
``weights`` derives the formulas.
"""

import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal.mechanisms.goods._protocol.private_contraction import CONTRACTION_MARGIN

if TYPE_CHECKING:
    from vicinal.mechanisms.game._schema import GoodsRules
    from vicinal.node.protocol.agent_config import AgentId

# The default upper limit on an agent's weight in the "weighted" variant, where weights sum to 1. It is a
# compromise: at 0.49, one dominant agent makes a run three to five times as long, and 0.40 shifts too much
# weight to the other agents.
DEFAULT_WEIGHT_CAP = 0.45


def count_curvatures_needed(cap: float) -> int:
    """Return how many of the largest curvatures the agents must collect from the network. They need these to
    find out whose weights reach the limit ``cap``.

    This is one more than the number of weights that can reach the cap, given that weights sum to 1. Each
    agent's curvature is represented by the midpoint of its range.
    """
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
    ratio: float  # the largest (high - low) / (high + low) of any agent's curvature range
    top: tuple[float, ...]  # the largest midpoints of the agents' curvature ranges, in descending order
    # The sum of the midpoints of the other agents' curvature ranges.
    others: float
    # Statistics of each tree neighbour's subtree: (sum of curvatures, number of agents, largest curvatures).
    # An agent's curvature is represented by the midpoint of its range.
    behind: Mapping[AgentId, tuple[float, int, tuple[float, ...]]]


@dataclass(frozen=True, slots=True)
class VariantParameters:
    """The weights, price scale and contraction bound that a variant chooses for one good."""

    weight: float
    rest: float
    delta: float
    # Ideally, each agent's curvature equals its weight times the price scale. This is the largest relative
    # deviation from that ideal.
    spread: float
    limit: float
    largest: float  # the largest weight of any agent
    behind: Mapping[AgentId, float]  # the total weight of the agents in each tree neighbour's subtree
    stretch: float = 1.0


def choose_anchored_parameters(
    column: GoodStatistics, contract: GoodsRules, scalar: bool
) -> VariantParameters:
    """Choose the parameters of the "anchored" variant. An agent's weight is proportional to the midpoint of
    its curvature range, and the default price scale is the sum of all midpoints.

    The contraction bound is then L <= max |1-G|, in the notation of ``weights``.
    """
    total = column.mid_sum
    delta = float(contract.get("delta", total))
    ends = [total / delta * (1.0 - column.ratio), total / delta * (1.0 + column.ratio)]
    spread = max(abs(1.0 - g) for g in ends)
    return VariantParameters(
        weight=column.mid / total,
        # Compute 1 minus the agent's weight from the other agents' total, because a subtraction would lose
        # precision for a weight close to 1.
        rest=column.others / total,
        delta=delta,
        spread=spread,
        limit=spread,
        largest=column.top[0] / total,
        behind={j: middles / total for j, (middles, _, _) in column.behind.items()},
    )


def choose_plain_parameters(column: GoodStatistics, contract: GoodsRules, scalar: bool) -> VariantParameters:
    """Choose the parameters of the "plain" variant, in which each of the N agents has the weight 1/N.

    The default price scale is delta = 1.02 N max hi / 2. Demands are rescaled by N/(N-1).

    Raises:
        ValueError: for fewer than three agents.
    """
    n = column.agents
    if n < 3:
        raise ValueError(f"variant 'plain' needs at least 3 agents, got {n}")
    delta = float(contract.get("delta", (1.0 + CONTRACTION_MARGIN) * n * column.high_max / 2.0))
    stretch = n / (n - 1)
    ends = (n * column.low_min / (stretch * delta), n * column.high_max / (stretch * delta))
    return VariantParameters(
        weight=1.0 / n,
        rest=(n - 1) / n,
        delta=delta,
        spread=max(abs(1.0 - g) for g in ends),
        limit=echo_contraction_bound(ends, 1.0 / n, scalar),
        largest=1.0 / n,
        behind={j: agents / n for j, (_, agents, _) in column.behind.items()},
        stretch=stretch,
    )


def choose_weighted_parameters(
    column: GoodStatistics, contract: GoodsRules, scalar: bool
) -> VariantParameters:
    """Choose the parameters of the "weighted" variant. An agent's weight is proportional to the midpoint of
    its curvature range, up to a cap.

    In symbols, w_i = min(cap, s mid_i). The default price scale is delta = max hi_i/w_i.

    Raises:
        ValueError: for a cap that is not below 1/2, or with which the weights cannot sum to 1.
    """
    cap = float(contract.get("cap", DEFAULT_WEIGHT_CAP))
    if not 0 < cap < 0.5 or cap * column.agents < 1:
        raise ValueError(
            f"variant 'weighted': no weights of {column.agents} agents below a cap of {cap} sum to 1; "
            "expected a cap below 1/2 and at least 1/N"
        )
    scale, capped = scale_weights_under_cap(column.mid_sum, column.top, cap)
    low, high = 1.0 - column.ratio, 1.0 + column.ratio
    # The default price scale is the largest ratio of an agent's upper curvature bound to its weight, over
    # both capped and uncapped agents.
    delta = float(contract.get("delta", high * max(1.0 / scale, column.top[0] / cap)))
    # An agent's contraction bound depends on its weight w and on the ratio m / (w * price scale), where m is
    # the midpoint of its curvature range. List (ratio, weight) for each agent whose weight is capped. All
    # other agents have the same ratio, so one entry covers them.
    groups = [(mid / (cap * delta), cap) for mid in column.top[:capped]]
    if capped < len(column.top):
        groups.append((1.0 / (scale * delta), min(cap, scale * column.top[capped])))
    weight = min(cap, scale * column.mid)

    def subtree_weight(middles: float, largest: tuple[float, ...]) -> float:
        return scale * middles - math.fsum(max(0.0, scale * mid - cap) for mid in largest)

    return VariantParameters(
        weight=weight,
        rest=1.0 - weight,
        delta=delta,
        spread=max(max(abs(1.0 - g * low), abs(1.0 - g * high)) for g, _ in groups),
        limit=max(echo_contraction_bound((g * low, g * high), w, scalar) for g, w in groups),
        largest=max(w for _, w in groups),
        behind={j: subtree_weight(middles, largest) for j, (middles, _, largest) in column.behind.items()},
    )


def scale_weights_under_cap(total: float, top: tuple[float, ...], cap: float) -> tuple[float, int]:
    """Scale the agents' weights so that they sum to 1 and none exceeds ``cap``. Return the scale factor and
    the number of agents at the cap.

    With the factor s, agent i has the weight min(cap, s mid_i), where mid_i is the midpoint of its curvature
    range.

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


def echo_contraction_bound(ends: tuple[float, float], weight: float, scalar: bool) -> float:
    """Return the contraction bound of an agent with weight w in the "plain" and "weighted" variants.

    It is the maximum of |1-G| + G w/(1-w) over G in ``ends``. If the curvature is a matrix, the two terms are
    maximised separately.
    """
    echo = weight / (1.0 - weight)
    if scalar:
        return max(abs(1.0 - g) + g * echo for g in ends)
    return max(abs(1.0 - g) for g in ends) + ends[1] * echo


# The function that chooses each variant's parameters. It takes a good's curvature statistics, the public
# rules, and a flag that is true if the curvature is a scalar and false if it is a matrix.
VARIANTS = {
    "anchored": choose_anchored_parameters,
    "weighted": choose_weighted_parameters,
    "plain": choose_plain_parameters,
}
