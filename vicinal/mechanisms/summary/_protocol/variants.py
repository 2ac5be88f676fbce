"""The choice of the agents' weights and the price scale in each variant of the summary mechanism. The module
``weights`` derives the formulas.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal.mechanisms.goods._protocol.private_contraction import CONTRACTION_MARGIN

if TYPE_CHECKING:
    from vicinal.mechanisms.game._schema import GoodsRules
    from vicinal.node.protocol.agent_config import AgentId

# How many of the largest curvatures the agents collect. They use only the first, but the number is part of
# the messages' format, which the members of a standing network must share whatever their versions.
LARGEST_CURVATURES = 3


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
    mid_max: float  # the largest midpoint of any agent's curvature range
    # The sum of the midpoints of the other agents' curvature ranges.
    others: float
    # Statistics of each tree neighbour's subtree: (sum of curvatures, number of agents).
    # An agent's curvature is represented by the midpoint of its range.
    behind: Mapping[AgentId, tuple[float, int]]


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


def choose_anchored_parameters(column: GoodStatistics, rules: GoodsRules, scalar: bool) -> VariantParameters:
    """Choose the parameters of the "anchored" variant. An agent's weight is proportional to the midpoint of
    its curvature range, and the default price scale is the sum of all midpoints.

    The contraction bound is then L <= max |1-G|, in the notation of ``weights``.
    """
    total = column.mid_sum
    delta = float(rules.get("delta", total))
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
        largest=column.mid_max / total,
        behind={j: middles / total for j, (middles, _) in column.behind.items()},
    )


def choose_plain_parameters(column: GoodStatistics, rules: GoodsRules, scalar: bool) -> VariantParameters:
    """Choose the parameters of the "plain" variant, in which each of the N agents has the weight 1/N.

    The default price scale is delta = 1.02 N max hi / 2. Demands are rescaled by N/(N-1).

    Raises:
        ValueError: for fewer than three agents.
    """
    n = column.agents
    if n < 3:
        raise ValueError(f"variant 'plain' needs at least 3 agents, got {n}")
    delta = float(rules.get("delta", (1.0 + CONTRACTION_MARGIN) * n * column.high_max / 2.0))
    stretch = n / (n - 1)
    ends = (n * column.low_min / (stretch * delta), n * column.high_max / (stretch * delta))
    return VariantParameters(
        weight=1.0 / n,
        rest=(n - 1) / n,
        delta=delta,
        spread=max(abs(1.0 - g) for g in ends),
        limit=echo_contraction_bound(ends, 1.0 / n, scalar),
        largest=1.0 / n,
        behind={j: agents / n for j, (_, agents) in column.behind.items()},
        stretch=stretch,
    )


def echo_contraction_bound(ends: tuple[float, float], weight: float, scalar: bool) -> float:
    """Return the contraction bound of an agent with weight w in the "plain" variant.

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
    "plain": choose_plain_parameters,
}
