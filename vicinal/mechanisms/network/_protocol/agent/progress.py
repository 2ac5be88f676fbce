"""Decide whether the outcome of a network mechanism is accurate, and whether its prices have stalled."""

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.mechanisms.network._protocol.contracts.contract import NO_LIMIT
from vicinal.mechanisms.network._protocol.prices.constraint_price import EXCESS_DEMAND_NOISE

if TYPE_CHECKING:
    from vicinal.mechanisms.network._protocol.agent.completed_step import CompletedStep
    from vicinal.mechanisms.network._protocol.schema import NetworkRules

# Agents give up on a run that makes no progress for STALL_UPDATES price updates. Progress means that the
# duality gap falls below PROGRESS_RATIO times its best value. All agents know the same gap, so they stop
# together. Updates by the price rule "fast" do not count, because that rule has no convergence proof. A run
# stalls if its tolerance is below rounding error, or if its price steps are far too small.
STALL_UPDATES = 600
PROGRESS_RATIO = 0.999
# A stricter test of progress, for the rule "adaptive" and the fallback of "fast". PROGRESS_RATIO could keep a
# slow run going for millions of updates.
_STRICT_PROGRESS_RATIO = 0.9
# The stopping rule "observed" ends a run when demand has matched capacity for QUIET_MOVES consecutive price
# updates. A match is a difference below QUIET times the tolerance. One match is not enough, because the
# difference can grow again.
QUIET = 0.1
QUIET_MOVES = 5
# Rounding error can make it impossible to prove a result accurate. An agent concludes this when the duality
# gap is tiny and has not fallen for SETTLED price updates. The gap counts as tiny below BARE * (its rounding
# error) * (number of agents). The agent then reports the status UNPROVABLE instead of 1 (proved), and all
# agents stop without claiming a proof.
BARE = 16.0
SETTLED = 60
UNPROVABLE = 0.5
# Taxes sum to zero only if all payments are refunded. A run may stop once at most this fraction of each
# agent's payments is unrefunded. The fraction is far below the budget balance tolerance (1e-9), because that
# tolerance applies to net taxes, which are smaller than the payments.
MAX_UNREFUNDED_FRACTION = 1e-11

type ProgressState = tuple[float, int, bool, float, int]


class ProgressMonitor:
    """One agent's record of how the residual and the duality gap fall.

    Args:
        rules: the public rules.
        agents: the number of agents.
        max_users: the largest number of users on one of this agent's links.
    Attributes:
        residual: the mismatch between demand and capacity at the latest price update.
        gap: the duality gap of the latest step that was assessed.
        is_gap_rounding_error: whether that gap is as small as its rounding error. It is tested only if
            allocations may lie at their bounds.
    """

    def __init__(self, rules: NetworkRules, agents: int, max_users: int) -> None:
        self._stopping = rules["stopping"]
        self._needs_proof = self._stopping["rule"] == "proof"
        self._allows_corners = rules.get("corners", False)
        self._agents = agents
        self._price_rule = rules["dynamics"]["rule"]
        is_strict = self._price_rule in ("fast", "adaptive")
        self._progress_ratio = _STRICT_PROGRESS_RATIO if is_strict else PROGRESS_RATIO
        # The gap includes the value of each link's unused capacity, whose rounding error is proportional to
        # the link's load and so to its number of users. BARE is enough only for links with few users.
        self._rounding_factor = max(1.0, max_users / BARE)

        self.residual = 0.0
        self.gap = NO_LIMIT
        self.is_gap_rounding_error = False
        self._quiet_updates = 0
        self._prices_have_settled = False
        self._least_gap = NO_LIMIT
        self._updates_without_progress = 0

    def state(self) -> ProgressState:
        """Return what must outlast a step, for a snapshot."""
        return (
            self.residual,
            self._quiet_updates,
            self._prices_have_settled,
            self._least_gap,
            self._updates_without_progress,
        )

    def restore(self, state: ProgressState) -> None:
        """Continue from the values that ``state`` returned."""
        (
            self.residual,
            self._quiet_updates,
            self._prices_have_settled,
            self._least_gap,
            self._updates_without_progress,
        ) = state

    def record_residual(self, residual: float) -> None:
        """Record the residual of a price update."""
        self.residual = residual
        is_quiet = residual <= QUIET * self._stopping["tolerance"]
        self._quiet_updates = self._quiet_updates + 1 if is_quiet else 0

    def note_whether_prices_settled(self) -> None:
        """Note whether the prices have converged at this point, for the stopping rule "observed"."""
        self._prices_have_settled = self._quiet_updates >= QUIET_MOVES

    def list_terms(self, last: CompletedStep | None, before: CompletedStep | None) -> tuple[float, ...]:
        """Return this agent's terms of the numbers that the network minimises to assess the last step.

        They are its term of the duality gap, its allocation, its verdict on the step before, and with corners
        the rounding error of its term. Those whose maximum is wanted are negated.
        """
        verdict = 0.0 if before is None else before.proved
        terms = (-NO_LIMIT, -0.0, verdict) if last is None else (-last.part, -last.share.allocation, verdict)
        if not self._allows_corners:
            return terms
        rounding_error = 0.0 if last is None else self._rounding_factor * last.claim.rounding_bound
        return (*terms, -rounding_error)

    def assess(self, step: CompletedStep, minima: Sequence[float]) -> CompletedStep:
        """Return a step with its duality gap and this agent's verdict, given the minima of ``list_terms``."""
        self.gap = -minima[0] * self._agents
        if self._allows_corners:
            self.is_gap_rounding_error = self.gap <= BARE * self._agents * -minima[3]
        verdict = float(self._is_accurate(step, largest_allocation=-minima[1]))
        if not verdict and self._needs_proof and self._is_limited_by_rounding(step):
            verdict = UNPROVABLE
        are_taxes_refunded = step.unsettled <= MAX_UNREFUNDED_FRACTION
        return replace(step, gap=self.gap, proved=verdict if are_taxes_refunded else 0.0)

    def _is_accurate(self, step: CompletedStep, largest_allocation: float) -> bool:
        if not self._needs_proof:
            return self._prices_have_settled
        # The tolerance refers to the largest optimal allocation, which is unknown. The largest current one
        # may exceed it by a factor of 1 + tolerance.
        tolerance = self._stopping["tolerance"]
        scale = self._stopping.get("scale") or largest_allocation / (1.0 + tolerance)
        return step.claim.proves_accuracy(self.gap, tolerance * scale)

    def _is_limited_by_rounding(self, step: CompletedStep) -> bool:
        """Return whether more price updates cannot help, because only rounding error remains."""
        if not self._allows_corners:
            is_tiny = self.gap <= BARE * self._agents * step.claim.rounding_bound
            return is_tiny and self._updates_without_progress >= SETTLED
        # A gap as small as its rounding error is a poor guide, because rounding in the largest utility can
        # hide another agent's real error. So demand must also match capacity.
        is_stationary = (
            self.residual <= EXCESS_DEMAND_NOISE
            and min(self._quiet_updates, self._updates_without_progress) >= QUIET_MOVES
        )
        return self.is_gap_rounding_error and (self._quiet_updates >= SETTLED or is_stationary)

    def record_progress(self, updates: int) -> None:
        """Count ``updates`` towards a stall, unless the gap has reached a new low."""
        if self.gap < self._progress_ratio * self._least_gap:
            self._least_gap = self.gap
            self._updates_without_progress = 0
        else:
            self._updates_without_progress += updates

    def forget_progress(self) -> None:
        """Measure progress afresh, so that a new price rule need not beat a gap that the old one reached by
        chance.
        """
        self._least_gap = NO_LIMIT
        self._updates_without_progress = 0

    @property
    def has_stalled(self) -> bool:
        """Whether the agents should give up."""
        return self._updates_without_progress >= STALL_UPDATES

    def describe_stall(self) -> str:
        """Return why the agents gave up, and what may help."""
        if self.is_gap_rounding_error:
            advice = "only rounding error remains, so raise stopping.tolerance"
        elif self._price_rule == "adaptive":
            advice = "try another rule in mechanism.prices, or a looser stopping.tolerance"
        else:
            advice = 'try mechanism.prices = "adaptive", or a looser stopping.tolerance'
        updates = self._updates_without_progress
        return f"the duality gap ({self.gap:.2g}) has hardly fallen in {updates} price moves; {advice}"
