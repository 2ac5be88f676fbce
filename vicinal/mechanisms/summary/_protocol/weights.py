"""The agents' weights, the price scale and the contraction bound of the summary mechanism. They are computed
from curvatures that are aggregated once over the spanning tree.

Let k range over the eigenvalues of (-Hess v_i)^{-1} for private goods, or of -Hess v_i for public goods. They
lie in [lo_i, hi_i], with midpoint mid_i. Let c_i = (hi_i - lo_i) / (hi_i + lo_i) and G = k / (w_i delta).

**The norm.** Divide an error in y_i by w_i, one in q_i^j by kappa w_j, and one in n_i^j by the sum over r
behind j of w_r kappa^d(i,r). The norm is the largest quotient. In this norm the rows n and q of the joint
best response beta have Lipschitz constant 1/kappa. The constant of row y_i is at most kappa^(D-1) L_i, where
D is the tree's diameter and

    anchored           L_i = max over G of |1-G| (1-w_i) / (1 - w_i + w_i G)   <=  max |1-G|
    plain              L_i = max over G of |1-G| + G w_i/(1-w_i).

The maxima are at the ends of the interval. If L = max_i L_i < 1, then with kappa = L^(-1/D) each round
shrinks the distance to the Nash message by the factor L^(1/D). If L = 0, beta^(D+1) is constant. At kappa = 1
every constant is at most 1, so the residual |beta(m) - m| never grows.

**Choice of parameters.** Anchored: delta = sum of mid_j and w_i = mid_i / delta. Then G lies in [1-c_i,
1+c_i] and L <= max c_i, so only each agent's own condition number matters. Plain: w_i = 1/N and
delta = 1.02 N max hi / 2.

**From the residual to the allocation.** Let all residuals be at most r in the norm at kappa = 1. Expand n_i^j
= B_i^j + residual along the tree. Each demand passes at most D-1 residuals, so A_i equals the sum of the
other demands up to an error |E_i| <= r (D-1). Let u_i be y_i minus its equilibrium value, and U the sum of
all u_i. By the mean value theorem, for some k_i in [lo_i, hi_i],

    u_i = (w_i - k_i/delta) (U + E_i) + R_i,     |R_i| <= (1 - w_i + w_i G_i) w_i r,

where R_i comes from the residuals of y_i and its echo. Summing over i leaves U with the coefficient sum k_i /
delta. With m = max |1-G| over all agents,

    |U| <= r (m (D-1) + 1 + m) / (sum lo_i / delta)
    private:  |x_i - x_i*| <= (k_i/delta) (|U| + |E_i|) + (1 - w_i + w_i G_i) w_i r
    public:   |x_i - x_i*| <= |U| + |E_i|.

The coefficient of r is ``SummaryParameters.amplification``. It contains neither N nor L. Dynamics with memory
need two more constants. ``distance``: all messages are within r (m (|U| + |E_i|)/r + 1 + m + D) of the
equilibrium, because n_i^j adds the demands behind j and at most D residuals. ``sensitivity``: messages within
R of the equilibrium give allocations within 2 w_i R (private) or R (public) of the optimum.

For K > 1 non-separable goods, k_i is a symmetric matrix with eigenvalues in the same interval, and all bounds
hold with Euclidean norms over goods.

**Floors and ceilings.** A share at a bound does not respond to prices, so k may be 0 and L = 1. Residuals
still never grow. The argument above holds with k_i in [0, hi_i] and m = max(1, |1-G|), except for the
division by sum lo_i / delta. Allocations do not need that division. With K = sum k_i / delta >= k_i / delta,

    |U| K <= r (m (D-1) + 1 + m),  and so  (k_i/delta) |U| <= r (m (D-1) + 1 + m).

Hence the allocation has the requested accuracy whenever all agents have converged. They do converge if some
agent is strictly between its bounds at the optimum. Its k_i is then bounded from below on every bounded set
of messages, so its row has a constant below 1, and every other row depends on its demand within D rounds. The
rate depends on that agent's distance from its bounds and is not reported.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.summary._protocol.variants import VARIANTS, GoodStatistics
from vicinal.node.consensus.spanning_tree import ConvergecastResult

if TYPE_CHECKING:
    from vicinal.mechanisms.game._schema import GoodsRules
    from vicinal.mechanisms.summary._protocol.variants import VariantParameters
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.node.protocol.numbers import Matrix, Vector
    from vicinal.node.utilities import Utility


@dataclass(frozen=True, slots=True)
class CurvatureBounds:
    """The bounds on one agent's curvature, which are aggregated over the spanning tree to choose the
    mechanism's parameters.

    There is one column per good. With several goods, an extra column covers all goods together; it is used if
    any utility is not separable.

    Attributes:
        low, high: positive bounds, shape (columns,).
        separable: whether this agent's utility is separable.
    """

    low: Vector
    high: Vector
    separable: bool

    @property
    def sums(self) -> tuple[float, ...]:
        """The values to sum over all agents: this agent's lower and upper curvature bounds."""
        return (*self.low.tolist(), *self.high.tolist())

    @property
    def maxima(self) -> tuple[float, ...]:
        """This agent's curvature statistics. The agents compute the maximum of each one over the whole
        network.

        They are a flag for a non-separable utility, the upper curvature bounds, the negated lower bounds, and
        (high - low) / (high + low).
        """
        ratio = (self.high - self.low) / (self.high + self.low)
        return (
            float(not self.separable),
            *self.high.tolist(),
            *(-self.low).tolist(),
            *ratio.tolist(),
        )

    @property
    def middles(self) -> tuple[float, ...]:
        """The midpoint of this agent's curvature range, for each good. The largest midpoints in the whole
        network are collected over the spanning tree.
        """
        return tuple((0.5 * (self.low + self.high)).tolist())


def curvature_bounds_of_utility(utility: Utility, rules: GoodsRules) -> CurvatureBounds:
    """Return bounds on the curvature of an agent's utility, from which the mechanism's parameters are chosen.

    For public goods, they bound the eigenvalues of the negated Hessian. For private goods, they bound those
    of its inverse.

    Raises:
        ValueError: for a curvature outside (1/eta, eta).
    """
    eta = float(rules["eta"] or math.inf)
    lowest, highest = utility.curvature
    if not (1.0 / eta < lowest.min() and highest.max() < eta):
        raise ValueError(
            f"-v'' in [{lowest.min():.6g}, {highest.max():.6g}], "
            f"expected inside (1/eta, eta) = ({1 / eta:.6g}, {eta:.6g})"
        )
    if rules["parameters"] == "eta":
        low, high = np.full(utility.goods, 1.0 / eta), np.full(utility.goods, eta)
    else:
        low, high = (lowest, highest) if "features" in rules else (1.0 / highest, 1.0 / lowest)
    return build_curvature_bounds(low, high, utility.separable)


def build_curvature_bounds(low: Vector, high: Vector, separable: bool) -> CurvatureBounds:
    """Build an agent's ``CurvatureBounds`` from its lower and upper curvature bounds for each good.

    Args:
        low, high: bounds on k for each good, shape (K,), with 0 < low <= high.
        separable: whether the utility is separable, so that each good has independent bounds.
    """
    if low.size > 1:
        low, high = np.append(low, low.min()), np.append(high, high.max())
    return CurvatureBounds(low, high, separable)


@dataclass(frozen=True, slots=True)
class SummaryParameters:
    """The parameters of one agent's allocation and tax rule in the summary mechanism.

    Only ``weight``, ``rest`` and ``norm`` vary by agent.

    Attributes:
        weight, rest: w_i and 1 - w_i, shape (K,).
        delta: the price scale, shape (K,).
        stretch: N/(N-1) for the plain variant, otherwise 1; see ``EchoContract``.
        norm: the weights of y_i and of each n_i^j in the norm at kappa = 1, shape (K,) each.
        by_good: whether all utilities are separable, so that goods are treated independently.
        limit: an upper bound on L.
        amplification: the largest allocation error per unit of residual.
        distance: the largest message error per unit of residual.
        sensitivity: the largest allocation error per unit of message error.
        largest: the largest weight over all agents and goods.
        bounded: whether shares have floors or ceilings. If so, ``limit`` >= 1 and ``distance`` is infinite.
    """

    weight: Vector
    rest: Vector
    delta: Vector
    stretch: float
    norm: tuple[Vector, Mapping[AgentId, Vector]]
    by_good: bool
    limit: float
    amplification: float
    distance: float
    sensitivity: float
    largest: float
    bounded: bool = False

    @property
    def guaranteed(self) -> bool:
        """Whether these parameters guarantee convergence and an accurate final allocation."""
        return self.limit < 1.0 or (self.bounded and self.limit == 1.0)

    def bound(self, diameter: int) -> float:
        """Return a bound on the factor by which one round shrinks the messages' distance from the
        equilibrium.

        It is ``limit ** (1 / diameter)``. If ``limit`` is at least 1, no contraction is proved and ``limit``
        itself is returned.
        """
        return self.limit ** (1.0 / diameter) if self.limit < 1.0 else self.limit


def compute_parameters(
    tree: ConvergecastResult, own: CurvatureBounds, rules: GoodsRules, public: bool
) -> SummaryParameters:
    """Compute this agent's weight, the price scale and the contraction bound. The values that all agents
    share are bit-identical at every agent.

    Args:
        tree: the result of a convergecast of all agents' contributions.
        own: this agent's contribution.
        rules: the public rules, with ``variant`` and optionally ``delta``.
        public: whether the goods are public.

    Raises:
        ValueError: if the variant does not support this number of agents.
    """
    variant = rules["variant"]
    columns = own.low.size
    goods = max(1, columns - 1)
    by_good = tree.maxima[0] == 0.0
    used_columns = range(goods) if by_good else [columns - 1]
    chosen = []
    amplifications = []
    distances = []
    for k in used_columns:
        statistics = _statistics_of_good(tree, own, k)
        good_parameters = VARIANTS[variant](statistics, rules, by_good or goods == 1)
        chosen.append(good_parameters)
        error_factors = _bounded_error_factors if rules.get("bounded") else _error_bound_factors
        amplification, distance = error_factors(statistics, good_parameters, tree.diameter, public)
        amplifications.append(amplification)
        distances.append(distance)
    largest = max(good_parameters.largest for good_parameters in chosen)

    def over_goods(values: list[float]) -> Vector:
        return np.array(values if by_good else values * goods)

    stretch = chosen[0].stretch
    return SummaryParameters(
        weight=over_goods([good_parameters.weight for good_parameters in chosen]),
        rest=over_goods([good_parameters.rest for good_parameters in chosen]),
        delta=over_goods([good_parameters.delta for good_parameters in chosen]),
        stretch=stretch,
        norm=(
            over_goods([good_parameters.weight / stretch for good_parameters in chosen]),
            {
                j: over_goods([good_parameters.behind[j] / stretch for good_parameters in chosen])
                for j in tree.behind
            },
        ),
        by_good=by_good,
        limit=max(
            [float(bool(rules.get("bounded"))), *(good_parameters.limit for good_parameters in chosen)]
        ),
        amplification=max(amplifications),
        distance=max(distances),
        sensitivity=1.0 if public else 2.0 * largest,
        largest=largest,
        bounded=bool(rules.get("bounded")),
    )


def stack_parameters(agreed: Sequence[SummaryParameters]) -> SummaryParameters:
    """Combine the parameters of several agents for vectorised play. The weights get the shape (agents,
    goods), and the field ``norm`` is left empty.
    """
    weight = np.stack([agent_parameters.weight for agent_parameters in agreed])
    rest = np.stack([agent_parameters.rest for agent_parameters in agreed])
    return replace(agreed[0], weight=weight, rest=rest, norm=(np.empty(0), {}))


def compute_parameters_centrally(
    everybody: Sequence[CurvatureBounds], rules: GoodsRules, public: bool
) -> SummaryParameters:
    """Compute the mechanism's parameters centrally from all agents' curvature ranges. Only the values that
    all agents share, such as the price scale, are valid in the result.

    Raises:
        ValueError: see ``compute_parameters``.
    """
    low = np.array([bounds.low for bounds in everybody])
    high = np.array([bounds.high for bounds in everybody])
    # Pass an arbitrary diameter, since it affects neither the price scale nor the contraction bound
    # ``limit``.
    return compute_shared_parameters(
        low, high, all(bounds.separable for bounds in everybody), rules, public, diameter=2
    )


def stacked_curvature_bounds(joined: Utility, agents: int, rules: GoodsRules) -> tuple[Matrix, Matrix]:
    """Return all agents' lower and upper curvature bounds (``low`` and ``high`` of ``CurvatureBounds``), with
    one row per agent.

    Args:
        joined: all agents' utilities, from ``join_quadratics``.
        agents: the number of agents.
        rules: the public rules.
    Raises:
        ValueError: see ``curvature_bounds_of_utility``.
    """
    bounds = curvature_bounds_of_utility(joined, rules)
    low = bounds.low[: joined.goods].reshape(agents, -1)
    high = bounds.high[: joined.goods].reshape(agents, -1)
    if joined.goods == agents:
        return low, high
    return np.column_stack([low, low.min(axis=1)]), np.column_stack([high, high.max(axis=1)])


def compute_shared_parameters(
    low: Matrix, high: Matrix, separable: bool, rules: GoodsRules, public: bool, diameter: int
) -> SummaryParameters:
    """Compute the parameters that all agents share, from curvature bounds with one row per agent."""
    maxima = np.hstack([high, -low, (high - low) / (high + low)]).max(axis=0)
    largest = (0.5 * (low + high)).max(axis=0, keepdims=True)
    tree = ConvergecastResult(
        total=tuple(map(math.fsum, np.hstack([low, high]).T.tolist())),
        maxima=(float(not separable), *maxima.tolist()),
        largest=tuple(map(tuple, largest.T.tolist())),
        agents=len(low),
        diameter=diameter,
        # The remaining fields are placeholders. They do not affect the parameters that all agents share.
        depth=1,
        root="",
        first="",
        rounds=0,
        parent=None,
        children=(),
        hops=0,
        height=0,
        behind={},
    )
    return compute_parameters(tree, CurvatureBounds(low[0], high[0], separable), rules, public)


def _statistics_of_good(tree: ConvergecastResult, bounds: CurvatureBounds, k: int) -> GoodStatistics:
    columns = bounds.low.size
    low, high = tree.total[k], tree.total[columns + k]
    behind = {
        j: (0.5 * (branch.total[k] + branch.total[columns + k]), branch.agents)
        for j, branch in tree.behind.items()
    }
    return GoodStatistics(
        agents=tree.agents,
        mid=bounds.middles[k],
        low_sum=low,
        mid_sum=0.5 * (low + high),
        high_max=tree.maxima[1 + k],
        low_min=-tree.maxima[1 + columns + k],
        ratio=tree.maxima[1 + 2 * columns + k],
        mid_max=tree.largest[k][0],
        others=math.fsum(middles for middles, _ in behind.values()),
        behind=behind,
    )


def _error_bound_factors(
    statistics: GoodStatistics, chosen: VariantParameters, diameter: int, public: bool
) -> tuple[float, float]:
    """Return two factors that convert a residual (a message's distance from the best response) into error
    bounds: one for the allocation and one for the messages.

    The module docstring derives them as ``amplification`` and ``distance``.
    """
    delta, spread = chosen.delta * chosen.stretch, chosen.spread
    # This factor times the residual bounds the error in an agent's estimate of total demand. The module
    # docstring derives it as (|U| + |E_i|) / r.
    demands = (spread * diameter + 1.0) / (statistics.low_sum / delta) + diameter - 1
    distance = spread * demands + 1.0 + spread + diameter
    if public:
        return demands, distance
    return statistics.high_max / delta * demands + chosen.largest * (1.0 + spread), distance


def _bounded_error_factors(
    statistics: GoodStatistics, chosen: VariantParameters, diameter: int, public: bool
) -> tuple[float, float]:
    """Return the factors that convert a residual into bounds on the allocation error and the message error,
    for shares with floors or ceilings.

    The message error has no bound in this case, so its factor is infinite.
    """
    delta, spread = chosen.delta * chosen.stretch, max(1.0, chosen.spread)
    amplification = (
        spread * diameter
        + 1.0
        + statistics.high_max / delta * (diameter - 1)
        + chosen.largest * (1.0 + spread)
    )
    return amplification, math.inf
