"""Compute one member's limit and payment in a standing network that has a price cap. Cars may then miss
energy, and each gets either 0 or at least its minimum power.
"""

import zlib
from collections.abc import Generator
from typing import TYPE_CHECKING

import numpy as np

from vicinal._standing.adapters.bids import count_rounding_units
from vicinal._standing.member.mechanism_interface import AggregationTerms, Proposal
from vicinal.mechanisms.convex._protocol.rounding import (
    LAST_RANK,
    LOTS,
    PowerClaim,
    divide_scarce_pool,
    rank_vehicle,
)
from vicinal.mechanisms.convex._protocol.schema import typed_input
from vicinal.mechanisms.convex._standing.bids import FirstPeriodBid
from vicinal.node.consensus._tree_aggregation import aggregate_over_tree
from vicinal.node.consensus.spanning_tree import convergecast

if TYPE_CHECKING:
    from vicinal._standing.member.mechanism_interface import DecisionContext, RollCall
    from vicinal.interface.game import PrivateInput, Rules
    from vicinal.mechanisms.convex._protocol.convex_program import Array
    from vicinal.mechanisms.convex._standing.device_plans import ChargingWindow, DevicePlan
    from vicinal.node.consensus._tree_aggregation import AggregationReply, TreeAggregation
    from vicinal.node.consensus.spanning_tree import ConvergecastResult
    from vicinal.node.protocol import AgentConfig, Heard, Say

# Planned energy below this fraction of a period at the minimum power is taken for the solver's noise.
_NEGLIGIBLE_FRACTION = 0.01
# A price below this fraction of the cap is taken for the solver's noise too.
_NEGLIGIBLE_PRICE = 1e-6
# The relative error of a pool that is a sum of decimal shares.
_POOL_ROUNDING = 4e-15


class CappedBid(FirstPeriodBid):
    """One member's computation in a decision with the price cap ``cap``. The members plan the horizon as in
    ``FirstPeriodBid``, and then round its first period.

    Only other devices than cars can make the horizon infeasible. The first period is then rationed, rounded
    in the same way, and charged at the cap.
    """

    def __init__(
        self,
        rules: Rules,
        private: PrivateInput,
        plan: DevicePlan,
        context: DecisionContext,
        step: float,
        cap: float,
    ) -> None:
        private_input = typed_input(private)
        self._cap, self._tariff = cap, np.broadcast_to(private_input["tariff"], private_input["periods"])
        if plan.window is not None:
            # Only the differences of a car's tariff matter. They count up to the cap, so that missing energy
            # always costs more than buying it.
            lowest = self._tariff[plan.window.first : plan.window.first + plan.window.periods].min()
            self._tariff = np.clip(self._tariff - lowest, 0.0, cap)
            private = {**private, "tariff": self._tariff.tolist()}
        super().__init__(rules, private, plan, context, step)

    def run_protocol(self, config: AgentConfig, roll_call: RollCall) -> Generator[Say, Heard, Proposal]:
        if not roll_call.totals.maxima[1]:  # only fixed loads, within their shares
            return (yield from super().run_protocol(config, roll_call))
        result = yield from self._search(config, roll_call)
        schedule = list(result.allocation) if result.status == "optimal" else None
        quotes = np.full(len(roll_call.pool), self._cap)
        if schedule is not None:
            quotes = np.clip(np.reshape(result.price, (len(roll_call.pool), -1))[:, 0], 0.0, self._cap)
            quotes[quotes < _NEGLIGIBLE_PRICE * self._cap] = 0.0
        claim = self._make_claim(config.agent, roll_call, schedule)
        share, credit, price = yield from self._round_first_period(config.agent, roll_call, claim, quotes)
        price = price * typed_input(self._private)["hours"]
        payment = float(price @ (share - credit)) * self._step + 0.0
        infeasible = result.status == "infeasible"
        faults = (not (result.satisfied or infeasible), self._supplies(schedule), infeasible)
        return Proposal(
            steps=tuple(map(int, share)),
            price=tuple(price.tolist()),
            payment=payment,
            terms=AggregationTerms((payment,), tuple(map(float, faults))),
            result={"status": result.status, "plan": schedule, **self._plan.report},
        )

    def _round_first_period(
        self, member: str, roll_call: RollCall, claim: PowerClaim, quotes: Array
    ) -> Generator[Say, Heard, tuple[Array, Array, Array]]:
        """Return this member's share in steps, the part of all shares for which it is credited, and the
        prices. Credits are in proportion to the fallback shares, so payments balance even if rounding leaves
        capacity idle.
        """
        fallback = np.array(self._context.average_fallback)
        sums = np.r_[fallback, claim.wanted, claim.planned * (claim.rank == 0)]
        tree = yield from convergecast(member, sums.tolist(), quotes.tolist())
        fallbacks, wanted, first_rank = np.reshape(tree.total, (3, -1))
        pool = np.floor(np.array(roll_call.pool) / self._step * (1 + _POOL_ROUNDING))
        share = claim.wanted
        used = wanted
        scarce = wanted > pool
        if scarce.any():
            if claim.rank == 0:
                # An error of the search must not get a load or a heat pump refused altogether.
                planned = np.floor(claim.planned * self._scale_factor_to_fit(first_rank, pool))
                claim = PowerClaim(claim.least, planned, claim.wanted)
            share, used = yield from _run_waves(tree, divide_scarce_pool(claim, pool))
        credit = used * fallback / np.where(fallbacks > 0.0, fallbacks, 1.0)
        return share, credit, np.where(scarce, tree.maxima, 0.0) + 0.0

    def _make_claim(self, member: str, roll_call: RollCall, schedule: list[float] | None) -> PowerClaim:
        """Return this member's claim on the first period. ``schedule`` is None if there is no plan."""
        window, nothing = self._plan.window, np.zeros(len(roll_call.pool))

        def round_down(power: float) -> Array:
            return np.array(count_rounding_units(self._weights * power, self._step, roll_call.members), float)

        if schedule is None:
            planned = self._rationed_power(roll_call)
            wanted = max(planned, self._plan.wanted or 0.0)
        else:
            planned = wanted = max(0.0, schedule[0])
        if window is None:
            return PowerClaim(nothing, round_down(planned), round_down(wanted))
        energy = window.need
        if schedule is not None:
            plan = np.maximum(schedule, 0.0)
            energy, wanted = float(plan.sum()), self._wanted_power(window, plan)
        if window.first > 0 or not wanted:
            return PowerClaim(nothing, nothing, nothing)
        # Round the minimum up. With a coefficient of 1/3, rounding down could give a power that pauses.
        least = np.ceil(np.round(window.min_power * self._weights / self._step, 6))
        # Take the laxity from the planned energy. The requested one would put an impossible request first.
        rank = rank_vehicle(window.periods - energy / window.power, len(self._tariff), running=window.running)
        if window.received + energy < (window.received + window.requested) / 2:
            rank = LAST_RANK
        return PowerClaim(
            least,
            np.maximum(least, round_down(min(planned, window.power))),
            np.maximum(least, round_down(min(max(planned, wanted), window.power))),
            rank,
            (zlib.crc32(f"{self._context.number}/{member}".encode()) >> 8) % LOTS,
        )

    def _wanted_power(self, window: ChargingWindow, plan: Array) -> float:
        """Return the power that would deliver now all energy that is planned for periods that cost at least
        as much as this one. A car with a quadratic cost keeps to its plan, as a higher power costs it more.
        """
        at_least_as_expensive = self._tariff >= self._tariff[0] - 1e-12 * self._cap
        movable = float(plan[0] if window.has_quadratic_cost else plan[at_least_as_expensive].sum())
        if movable <= _NEGLIGIBLE_FRACTION * window.min_power and movable <= plan.sum() / 2:
            return 0.0
        return movable if window.has_quadratic_cost else movable / (1 - window.delay)


def _run_waves(
    tree: ConvergecastResult, aggregations: Generator[TreeAggregation, AggregationReply, tuple[Array, Array]]
) -> Generator[Say, Heard, tuple[Array, Array]]:
    try:
        aggregation = next(aggregations)
        while True:
            aggregation = aggregations.send((yield from aggregate_over_tree(tree, aggregation)))
    except StopIteration as stop:
        share, used = stop.value
        return share, used
