"""Mehrotra's interior-point method in pure Python. It solves the quadratic subproblem of a Newton step for
multicast prices, which ``multicast_model`` defines.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from vicinal.mechanisms.network._protocol.prices.active_set import solve_by_cholesky

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentId

# The solver stops when its relative error reaches this value.
TARGET_ERROR = 1e-9
# The equations become singular near the optimum, so once the error is below this value, the solver undoes any
# step that fails to reduce the error.
ROUGH_ERROR = 1e-5
# Each step goes at most this fraction of the way to the point where a price or slack variable would be 0.
STEP_TO_BOUNDARY = 0.995


# The solver's variables, as six lists: receiver rates, multicast group rates, slack variables of the receiver
# constraints, prices of those constraints, slack variables of the links, and link prices. See
# ``InteriorPointSolver``.
type Unknowns = tuple[list[float], list[float], list[float], list[float], list[float], list[float]]


@dataclass(frozen=True, slots=True)
class ValueCurvature:
    """A quadratic approximation of how a multicast receiver's surplus (utility minus payment) depends on its
    price.

    If the price changes by d, the surplus changes by -demand * d + spread * d^2 / 2.

    Attributes:
        price: P.
        demand: y.
        spread: s > 0.
    """

    price: float
    demand: float
    spread: float


@dataclass(slots=True)
class ReceiverLinkIndex:
    """The structure of a multicast network as integer index lists: which receivers and groups use which
    links. A pair is one receiver on one link.

    Attributes:
        agents: the receivers' ids.
        capacities: the links' capacities.
        who, group, a: each pair's receiver, group and coefficient.
        link: each group's link.
        of: each receiver's pairs.
        members: each group's pairs.
        groups: each link's groups.
    """

    agents: list[AgentId]
    capacities: list[float]
    who: list[int] = field(default_factory=list)
    group: list[int] = field(default_factory=list)
    a: list[float] = field(default_factory=list)
    link: list[int] = field(default_factory=list)
    of: list[list[int]] = field(default_factory=list)
    members: list[list[int]] = field(default_factory=list)
    groups: list[list[int]] = field(default_factory=list)


class InteriorPointSolver:
    """The interior-point solver and its current iterate.

    Attributes:
        x: each receiver's rate.
        m: each group's rate on each link.
        u, mu: the slack m - a x and its price, for each pair of a receiver and a link.
        t, price: the slack c - sum of m and its price lambda, for each link.
        scale: the typical size of a price.
    """

    def __init__(self, bends: Sequence[ValueCurvature], pairs: ReceiverLinkIndex) -> None:
        self._curvatures, self._pairs = bends, pairs
        self._initialise_iterate()

    def _initialise_iterate(self) -> None:
        """Start strictly inside all inequalities, with equal shares of capacity and a common price."""
        max_prices = [b.price + (b.demand + 1e-3) / b.spread for b in self._curvatures]
        coefficient_sums = [sum(self._pairs.a[q] for q in pairs) for pairs in self._pairs.of]
        self.scale = max(
            1e-9, max(b.price / r for b, r in zip(self._curvatures, coefficient_sums, strict=True))
        )
        self.scale = max(
            self.scale, 1e-3 * min(p / r for p, r in zip(max_prices, coefficient_sums, strict=True))
        )
        self.x = [b.demand for b in self._curvatures]
        self.m = [0.5 * self._pairs.capacities[n] / len(self._pairs.groups[n]) for n in self._pairs.link]
        self.u = [0.5 * self.m[k] for k in self._pairs.group]
        self.mu = [self.scale / len(self._pairs.members[k]) for k in self._pairs.group]
        self.t = [0.5 * c for c in self._pairs.capacities]
        self.price = [self.scale] * len(self._pairs.capacities)

    def _residuals(self) -> tuple[list[float], list[float], list[float], list[float]]:
        """Return how far the current iterate is from satisfying each of four optimality conditions.

        These are stationarity in the receiver rates x and in the group rates m, and the equations that define
        the slack variables u and t.
        """
        r1 = [
            b.price - (x - b.demand) / b.spread - math.fsum(self._pairs.a[q] * self.mu[q] for q in pairs)
            for b, x, pairs in zip(self._curvatures, self.x, self._pairs.of, strict=True)
        ]
        r2 = [
            math.fsum((*(self.mu[q] for q in indices), -self.price[n]))
            for indices, n in zip(self._pairs.members, self._pairs.link, strict=True)
        ]
        r3 = [
            self.m[k] - a * self.x[i] - u
            for i, k, a, u in zip(self._pairs.who, self._pairs.group, self._pairs.a, self.u, strict=True)
        ]
        r4 = [
            math.fsum((c, -t, *(-self.m[k] for k in indices)))
            for c, t, indices in zip(self._pairs.capacities, self.t, self._pairs.groups, strict=True)
        ]
        return r1, r2, r3, r4

    def relative_error(self) -> float:
        """Return the current iterate's relative error. It is the larger of the worst residual of the
        optimality conditions and the square root of the complementarity gap.

        The root measures the error of a price and its slack when both tend to 0.
        """
        r1, r2, r3, r4 = self._residuals()
        size = max(self._pairs.capacities)
        return max(
            math.sqrt(self._complementarity_gap() / (self.scale * size)),
            max(map(abs, (*r1, *r2))) / (self.scale * max(1.0, *self._pairs.a)),
            max(map(abs, (*r3, *r4))) / size,
        )

    def _complementarity_gap(self) -> float:
        products = [*map(float.__mul__, self.mu, self.u), *map(float.__mul__, self.price, self.t)]
        return math.fsum(products) / len(products)

    def solve(self, steps: int) -> None:
        """Take at most ``steps`` steps, stopping early at ``TARGET_ERROR`` or when rounding prevents
        progress.
        """
        error = self.relative_error()
        for _ in range(steps):
            if error <= TARGET_ERROR:
                break
            old = (self.x, self.m, self.u, self.mu, self.t, self.price)
            new = self._next_iterate(old)
            if new is None:
                break
            self.x, self.m, self.u, self.mu, self.t, self.price = new
            previous_error, error = error, self.relative_error()
            if ROUGH_ERROR > error >= previous_error:
                self.x, self.m, self.u, self.mu, self.t, self.price = old
                break

    def _next_iterate(self, old: Unknowns) -> Unknowns | None:
        """Return the iterate after one predictor-corrector step, or None if the equations are singular."""
        residuals, gap = self._residuals(), self._complementarity_gap()
        predictor = self._newton_direction(
            residuals,
            [-p * u for p, u in zip(self.mu, self.u, strict=True)],
            [-p * t for p, t in zip(self.price, self.t, strict=True)],
        )
        if predictor is None:
            return None
        _, _, du, dmu, dt, dprice = predictor
        step_length = self._max_step_length(predictor)
        complementary_pairs = [
            *zip(self.mu, dmu, self.u, du, strict=True),
            *zip(self.price, dprice, self.t, dt, strict=True),
        ]
        products = [
            (p + step_length * dp) * (slack + step_length * d) for p, dp, slack, d in complementary_pairs
        ]
        target = gap * max(0.0, math.fsum(products) / len(products) / gap) ** 3
        change = self._newton_direction(
            residuals,
            [target - p * u - dp * d for p, u, dp, d in zip(self.mu, self.u, dmu, du, strict=True)],
            [target - p * t - dp * d for p, t, dp, d in zip(self.price, self.t, dprice, dt, strict=True)],
        )
        if change is None:
            return None
        step_length = min(1.0, STEP_TO_BOUNDARY * self._max_step_length(change, 1.0 / STEP_TO_BOUNDARY))
        x, m, u, mu, t, price = (
            [v + step_length * d for v, d in zip(values, direction, strict=True)]
            for values, direction in zip(old, change, strict=True)
        )
        return (x, m, u, mu, t, price) if min(*u, *mu, *t, *price) > 0.0 else None

    def _max_step_length(self, change: Unknowns, max_length: float = 1.0) -> float:
        """Return the largest step length, capped at ``max_length``, that keeps all prices and slack
        variables >= 0.
        """
        _, _, *positive = change
        for values, direction in zip((self.u, self.mu, self.t, self.price), positive, strict=True):
            for v, d in zip(values, direction, strict=True):
                if v + max_length * d < 0.0:
                    max_length = -v / d
        return max_length

    def _newton_direction(
        self,
        residuals: tuple[list[float], list[float], list[float], list[float]],
        r5: Sequence[float],
        r6: Sequence[float],
    ) -> Unknowns | None:
        """Return the Newton direction, or None if its equations are singular. The equations are first
        reduced to a system in the rates of the multicast groups (m) alone.
        """
        r1, r2, r3, r4 = residuals
        a = self._pairs.a
        receiver = self._pairs.who
        group = self._pairs.group
        w = [p / u for p, u in zip(self.mu, self.u, strict=True)]
        v = [p / t for p, t in zip(self.price, self.t, strict=True)]
        offset = [r / u - f * e for r, u, f, e in zip(r5, self.u, w, r3, strict=True)]
        h = [
            1.0 / b.spread + math.fsum(a[q] * a[q] * w[q] for q in pairs)
            for b, pairs in zip(self._curvatures, self._pairs.of, strict=True)
        ]
        b = [
            r - math.fsum(a[q] * offset[q] for q in pairs)
            for r, pairs in zip(r1, self._pairs.of, strict=True)
        ]
        matrix = self._build_reduced_matrix(w, v, h)
        right = [
            r2[k]
            + math.fsum(
                offset[q] + w[q] * a[q] * b[receiver[q]] / h[receiver[q]] for q in self._pairs.members[k]
            )
            - r6[number] / self.t[number]
            + v[number] * r4[number]
            for k, number in enumerate(self._pairs.link)
        ]
        dm = solve_by_cholesky(matrix, right)
        if not all(abs(d) < 1e100 for d in dm):
            return None
        dx = [
            (b[i] + math.fsum(a[q] * w[q] * dm[group[q]] for q in pairs)) / h[i]
            for i, pairs in enumerate(self._pairs.of)
        ]
        du = [dm[group[q]] - a[q] * dx[receiver[q]] + r3[q] for q in range(len(a))]
        dmu = [offset[q] - w[q] * (du[q] - r3[q]) for q in range(len(a))]
        dt, dprice = self._solve_for_links(dm, v, r4, r6)
        return dx, dm, du, dmu, dt, dprice

    def _build_reduced_matrix(self, w: list[float], v: list[float], h: list[float]) -> list[list[float]]:
        """Return the matrix of the system in the groups' rates.

        Args:
            w, v: the ratio of price to slack, for each pair and for each link.
            h: each receiver's curvature, including that which its pairs add.
        """
        a = self._pairs.a
        group = self._pairs.group
        n = len(self._pairs.link)
        matrix = [[0.0] * n for _ in range(n)]
        for indices, factor in zip(self._pairs.groups, v, strict=True):
            for k in indices:
                for j in indices:
                    matrix[k][j] += factor
        for receiver_pairs, curvature, weight in zip(self._pairs.of, self._curvatures, h, strict=True):
            for q in receiver_pairs:
                # Compute the diagonal entry from positive terms only. The direct formula, w - (a w)^2 / h,
                # would subtract nearly equal numbers and lose precision.
                others = math.fsum(a[p] * a[p] * w[p] for p in receiver_pairs if p != q)
                matrix[group[q]][group[q]] += w[q] * (1.0 / curvature.spread + others) / weight
                for p in receiver_pairs:
                    if p != q:
                        matrix[group[q]][group[p]] -= a[q] * w[q] * a[p] * w[p] / weight
        return matrix

    def _solve_for_links(
        self, dm: Sequence[float], v: list[float], r4: Sequence[float], r6: Sequence[float]
    ) -> tuple[list[float], list[float]]:
        """Return the changes of the links' slacks and prices that follow from those of the groups' rates."""
        dt = [r4[k] - math.fsum(dm[j] for j in indices) for k, indices in enumerate(self._pairs.groups)]
        dprice = [r / t - f * d for r, t, f, d in zip(r6, self.t, v, dt, strict=True)]
        return dt, dprice
