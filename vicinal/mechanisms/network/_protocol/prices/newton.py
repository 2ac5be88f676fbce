"""Update prices by projected Newton steps on the dual function. Every agent computes the same step, because
each link's price, excess demand and curvature are flooded to all.

In unicast, the dual function D(z) = sum over agents of max (v_i(y) - P_i y) + sum over links of z_l c_l is
convex in the prices z >= 0. Its gradient is minus the excess demand. Its Hessian is H_lm = sum over agents on
l and m of a_l a_m / |v''|. The first member of each link floods a ``LinkSummary``, and all agents take the
same step from the last accepted point, ``accepted``:

    z+ = argmin over z+ >= 0 of  -excess d + d H d / 2,  d = z+ - accepted

The linear mechanism works the same way, with y in [d_i, H_i]. Each equality x_m = x_{m+1} in a group adds one
signed price. Coefficients, and thus off-diagonal entries of H, may be negative. Agents report their surplus
over the floor d_i, and A_l d is subtracted from c_l, which shifts D by a constant.

An agent whose demand is clipped at a bound does not react to prices, so its 1/|v''| gets a reduced weight;
see ``NewtonIteration``. Multicast has a different dual function; see ``multicast_newton``.

Claim: every limit point of the accepted points minimises D, so under (A4) allocations converge to the
optimum.

Proof: 1/|v''| is bounded above and below on [d_i, H_i]. With full weights, some multiple of H therefore makes
the model an upper bound of D, and that trial is accepted. So every non-optimal point is left after finitely
many trials. The multiples tried stay bounded, so the decrease near such a point is bounded away from 0, while
D is bounded below. Since d_i < x_i* <= H_i, restricting y does not change the minimum of D. The signs of the
coefficients do not matter.
"""

import math
import sys
from abc import ABC, abstractmethod
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Protocol

from vicinal.mechanisms.network._protocol.prices.active_set import minimise_quadratic_dual
from vicinal.node.protocol.shapes import FLAG, REAL, TEXT, many, row

LEAST_PART = 0.05
# A Newton step is accepted if it lowers the dual function by at least this fraction of the predicted
# decrease.
SUFFICIENT_DECREASE = 0.1
# When deciding whether to accept a Newton step, allow this relative rounding error in the dual function.
DUAL_VALUE_ROUNDING = 8.0 * sys.float_info.epsilon
_SUMMARY_SHAPE = row(REAL, REAL, REAL, many(row(TEXT, REAL, REAL)), FLAG)


@dataclass(frozen=True, slots=True)
class LinkSummary:
    """One link's price, excess demand and curvature, which are flooded to all agents for a Newton step.

    Attributes:
        price: the link's price z.
        excess: the sum of a y, minus c.
        value: the link's contribution to D: z c plus the surplus of the agents whose first link it is.
        curvature: for this link and each later link m in name order, two sums of a_l a_m / |v''| over the
            agents on both links: one for unclipped and one for clipped demands.
        signed: whether the constraint is an equality, whose price may be negative.
    """

    price: float
    excess: float
    value: float
    curvature: Mapping[str, tuple[float, float]]
    signed: bool = False

    def pack(self) -> tuple[object, ...]:
        """Return the fields as plain values for a message."""
        rows = tuple((m, free, clipped) for m, (free, clipped) in self.curvature.items())
        return (self.price, self.excess, self.value, rows, self.signed)

    @classmethod
    def unpack(cls, values: tuple[Any, ...]) -> LinkSummary:
        """Rebuild a link summary from the plain values that ``pack`` returned."""
        price, excess, value, rows, signed = values
        return cls(price, excess, value, {m: (free, clipped) for m, free, clipped in rows}, signed)

    @staticmethod
    def accepts(name: str, packed: Any) -> bool:
        """Return whether a received value is a well-formed ``LinkSummary`` for the link or constraint
        ``name``.
        """
        return (
            _SUMMARY_SHAPE(packed)
            and (packed[0] >= 0.0 or packed[4])
            and all(name < other or (name == other and a >= 0.0 and b >= 0.0) for other, a, b in packed[3])
            and any(other == name for other, _, _ in packed[3])
        )


class LinkReport(Protocol):
    """The interface of the per-link data that is flooded for a Newton step."""

    def pack(self) -> tuple[object, ...]:
        """Return the fields as plain values for a message."""


class NewtonIteration[T: LinkReport, Prices](ABC):
    """Newton's method for link prices, which rejects steps that lower the dual function too little. Every
    agent runs its own copy and gets bit-identical prices.

    A trial point is accepted if the dual function D falls by a tenth of the predicted decrease. Each
    rejection quadruples the weight of clipped agents, up to 1. Further rejections double the curvature.
    """

    def __init__(self) -> None:
        self._clipped_weight = LEAST_PART
        self._curvature_factor = 1.0
        self._predicted_decrease = 0.0
        self._kept: Mapping[str, T] = {}

    @abstractmethod
    def dual_value(self, found: Mapping[str, T]) -> float:
        """Return the value of the Lagrangian dual function at the prices in the flooded link data."""

    @abstractmethod
    def _propose_prices(
        self, accepted: Mapping[str, T], clipped_weight: float, curvature_factor: float
    ) -> tuple[Prices, float]:
        """Propose the next prices by minimising a quadratic model of the dual function around the last
        accepted prices. Return them and the predicted decrease.
        """

    @staticmethod
    @abstractmethod
    def unpack(values: tuple[Any, ...]) -> T:
        """Rebuild one link's flooded data from the plain values in a message."""

    def choose_next_prices(self, found: Mapping[str, T]) -> Prices:
        """Accept or reject the last Newton step, and return the prices to try next. The step is accepted if
        it lowered the dual function enough, judging by the link data in ``found``.
        """
        value, before = self.dual_value(found), self.dual_value(self._kept)
        if (
            not self._kept
            or value
            <= before - SUFFICIENT_DECREASE * self._predicted_decrease + DUAL_VALUE_ROUNDING * abs(before)
        ):
            self._kept = dict(found)
            self._clipped_weight = max(LEAST_PART, 0.5 * self._clipped_weight)
            self._curvature_factor = 1.0
        elif self._clipped_weight < 1.0:
            self._clipped_weight = min(1.0, 4.0 * self._clipped_weight)
        else:
            self._curvature_factor *= 2.0
        prices, self._predicted_decrease = self._propose_prices(
            self._kept, self._clipped_weight, self._curvature_factor
        )
        return prices

    def state(self) -> tuple[object, ...]:
        """Return the state of the Newton iteration as plain values, for a snapshot."""
        accepted = tuple((name, report.pack()) for name, report in self._kept.items())
        return (self._clipped_weight, self._curvature_factor, self._predicted_decrease, accepted)

    def restore(self, state: tuple[Any, ...]) -> None:
        """Restore this object from the snapshot values that ``state`` returned."""
        self._clipped_weight, self._curvature_factor, self._predicted_decrease, accepted = state
        self._kept = {name: self.unpack(values) for name, values in accepted}


class LinkNewtonIteration(NewtonIteration[LinkSummary, dict[str, float]]):
    """The Newton iteration for the prices of unicast links and of the linear mechanism's constraints."""

    unpack = staticmethod(LinkSummary.unpack)

    def dual_value(self, found: Mapping[str, LinkSummary]) -> float:
        """Return the value of the Lagrangian dual function at the prices in the link summaries. In the linear
        mechanism the value is shifted by a constant.
        """
        return math.fsum(s.value for s in found.values())

    def _propose_prices(
        self, accepted: Mapping[str, LinkSummary], clipped_weight: float, curvature_factor: float
    ) -> tuple[dict[str, float], float]:
        names = sorted(accepted)
        index_of = {name: k for k, name in enumerate(names)}
        hessian = [[0.0] * len(names) for _ in names]
        for name, summary in accepted.items():
            for other, (free, clipped) in summary.curvature.items():
                entry = curvature_factor * (free + clipped_weight * clipped)
                hessian[index_of[name]][index_of[other]] = hessian[index_of[other]][index_of[name]] = entry
        for k, name in enumerate(names):
            # Regularise the Hessian, because constraints may be linearly dependent, and all demands on a link
            # may be at their bounds.
            hessian[k][k] += 1e-9 * sum(accepted[name].curvature[name])
        start = [accepted[name].price for name in names]
        excess = [accepted[name].excess for name in names]
        signed = [accepted[name].signed for name in names]
        point, predicted_decrease = minimise_quadratic_dual(hessian, excess, start, signed)
        return dict(zip(names, point, strict=True)), predicted_decrease
