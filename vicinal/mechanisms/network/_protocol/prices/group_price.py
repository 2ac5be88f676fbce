"""Make all agents that share a public good demand the same amount of it. To do so, adjust a personal
surcharge or discount (an offset) on each agent's price.

One offset per agent replaces the separate prices for each pair of consecutive agents.

Demands depend only on the offset pi_i, the amount that member i pays per unit on top of its row prices. The
offsets of a group sum to 0. An update is a FAST-PADR step on the constraint that all demands are equal,
projected in the metric of the step sizes:

    w = pi + beta (pi - before),  pi_i := w_i + g_i (y_i - sum g y / sum g),  g_i = kappa |v_i''| / s_i

Here s_i = 1 + the sum of |A_li| over i's active rows. Every member keeps a replica of all offsets.
"""

import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from vicinal.mechanisms.network._protocol.prices.constraint_price import (
    EXCESS_DEMAND_NOISE,
    PriceDynamics,
    StepSizeSafeguard,
    advance_momentum,
    moves_in_same_direction,
)
from vicinal.mechanisms.network._protocol.prices.receiver_prices import extrapolate_one_step

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentId

type OffsetState = tuple[
    tuple[float, ...], tuple[float, ...], float, float, float, int, tuple[float, ...] | None
]


class OffsetPrices:
    """The surcharges and discounts (offsets) that make the users of a public good demand equal amounts. Each
    user keeps a copy of all of them.

    Attributes:
        announced: each member's offset w, including momentum, to which demands respond in this round.
        pairs: at index m, the sum of w over the members up to m, which is the net price of the pair m, m+1.
    """

    def __init__(self, dynamics: PriceDynamics, members: Sequence[AgentId]) -> None:
        self._dynamics, self._members = dynamics, tuple(members)
        self._offsets = dict.fromkeys(self._members, 0.0)
        self._before = dict(self._offsets)
        self._counter = 1.0
        self._safeguard = StepSizeSafeguard(dynamics.kappa)
        self._demands: Mapping[AgentId, float] | None = None
        self.announced: Mapping[AgentId, float] = dict(self._offsets)
        self.pairs: tuple[float, ...] = (0.0,) * (len(self._members) - 1)

    def state(self) -> OffsetState:
        """Return the members' price offsets, the momentum and the step size as plain values, for a
        snapshot.
        """
        now, before = tuple(self._offsets.values()), tuple(self._before.values())
        demands = None if self._demands is None else tuple(self._demands[i] for i in self._members)
        return (now, before, self._counter, *self._safeguard.state(), demands)

    def restore(self, state: OffsetState) -> None:
        """Restore this object from the snapshot values that ``state`` returned."""
        now, before, self._counter, kappa, best, since, demands = state
        self._demands = None if demands is None else dict(zip(self._members, demands, strict=True))
        self._offsets = dict(zip(self._members, now, strict=True))
        self._before = dict(zip(self._members, before, strict=True))
        self._safeguard.restore(kappa, best, since)

    def switch_rule(self, dynamics: PriceDynamics) -> None:
        """Switch to another price rule and reset the momentum."""
        self._dynamics = dynamics
        self._before = dict(self._offsets)
        self._counter = 1.0
        self._demands = None

    def announce(self) -> None:
        """Compute each group member's surcharge or discount for this round, including momentum. Call this
        once per round.

        The offsets are stored in ``announced``, and their running sums in ``pairs``.
        """
        beta = 0.0
        if self._dynamics.is_fast_rule:
            self._counter, beta = advance_momentum(self._counter)
        self.announced = {i: p + beta * (p - self._before[i]) for i, p in self._offsets.items()}
        w = [self.announced[i] for i in self._members]
        self.pairs = tuple(math.fsum(w[: m + 1]) for m in range(len(w) - 1))

    def group_quote_prices(self, member: AgentId) -> tuple[float, float, float, float]:
        """Return the four non-negative prices that an agent sends to the group that shares its public good.
        They are prices for demanding more or less than the previous and the next member. Together they
        encode the agent's personal surcharge or discount.

        They price x_m <= x_{m+1} and x_m >= x_{m+1}, first for the pair with the successor and then for the
        pair with the predecessor. The prices of a missing pair are 0.
        """
        k = self._members.index(member)
        after = self.pairs[k] if k < len(self.pairs) else 0.0
        last = self.pairs[k - 1] if k else 0.0
        return max(after, 0.0), max(-after, 0.0), max(last, 0.0), max(-last, 0.0)

    def update(
        self,
        demands: Mapping[AgentId, float],
        counts: Mapping[AgentId, float],
        spreads: Mapping[AgentId, float],
    ) -> float:
        """Move the demands for a public good towards their weighted mean. Raise the price for agents that
        demand more than the mean, and lower it for the others.

        Args:
            demands: member -> y.
            counts: member -> s.
            spreads: member -> 1/|v''|.
        Returns:
            The largest distance of a demand from the weighted mean.
        """
        if self._dynamics.is_proved_rule:
            self._demands, demands = demands, extrapolate_one_step(demands, self._demands)
        w, fast = self.announced, self._dynamics.is_fast_rule
        kappa = self._safeguard.kappa if fast else self._dynamics.kappa
        g = {i: kappa / (counts[i] * spreads[i]) for i in self._members}
        mean = math.fsum(g[i] * demands[i] for i in self._members) / math.fsum(g.values())
        new = {i: w[i] + g[i] * (demands[i] - mean) for i in self._members}
        residual = max(abs(demands[i] - mean) for i in self._members)
        if fast:
            turned = math.fsum((new[i] - w[i]) * (new[i] - self._offsets[i]) / g[i] for i in self._members)
            drifting = moves_in_same_direction(self._before, self._offsets, new)
            stalled = self._safeguard.detect_stall(
                residual, EXCESS_DEMAND_NOISE * max(map(abs, demands.values())), drifting=drifting
            )
            if turned < 0.0 or stalled:
                self._counter = 1.0
        self._before, self._offsets = self._offsets, new
        return residual
