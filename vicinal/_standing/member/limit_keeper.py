"""Keep two things consistent with a member's votes: its ledger (the record on disk), and the schedule of
usage limits that its device follows.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from vicinal._standing.member.limits import (
    KEPT_INTERVALS,
    UsageLimits,
    elementwise_maximum,
    elementwise_minimum,
)
from vicinal._standing.member.schedule import ScheduleSender
from vicinal._standing.member.share_history import ShareHistory
from vicinal._standing.member.state import DurableState

if TYPE_CHECKING:
    from vicinal._standing.member.config import NetworkConfig
    from vicinal._standing.member.decision import Decision
    from vicinal._standing.member.inputs import InputUpdate
    from vicinal._standing.member.ledger import Ledger
    from vicinal._standing.member.mechanism_interface import Vector
    from vicinal._standing.member.share_history import Doubt, ShareCensus

    WriteCallback = Callable[[BaseException | None], object]
    SubmitWrite = Callable[[Callable[[], None], WriteCallback], object]

# After a restart, a member adds this to the stored revision number of its device's schedule. The next
# revision then exceeds any that was sent to the device but not stored before the restart.
_REVISION_GAP = 1000


class LimitKeeper:
    """One member's limits on resource use. This class stores them in the ledger and turns them into
    schedules for the member's device.

    Args:
        config: the network's configuration.
        ledger: the member's ledger.
        submit: runs a write and then reports its error or None; see ``Member``.
        now: the Unix time.
        nonce: the identifier of this process.
        device: whether a device must acknowledge schedules.
        founder: see ``Member``.
    Attributes:
        is_new: whether the ledger was empty, or a marked backup, when this process started.
    """

    def __init__(
        self,
        config: NetworkConfig,
        ledger: Ledger,
        submit: SubmitWrite,
        now: float,
        nonce: str,
        *,
        device: bool,
        founder: bool = False,
    ) -> None:
        self._config = config
        self._ledger = ledger
        self._submit = submit
        self._number, holding = config.decision_number_at(now), config.holding_of(ledger.member)
        stored = DurableState.load(ledger)
        self.is_new = stored is None or stored.from_backup
        history = ShareHistory(series=config.series)
        self.state = stored or DurableState(UsageLimits([(0, holding)]), holding.amount, history=history)
        self._limits = self.state.limits
        self._stored_fallback = self._limits.fallbacks[-1]
        self._concluding: set[int] = set()  # the decisions whose final status is being written
        self._storing_input, self._submitted_input = False, self.state.update
        self._input_callbacks: list[WriteCallback] = []
        if self.is_new:
            self.zero_recent_limits(self._number)
            if not founder:
                self._forget_share("new" if stored is None else "restored")
        # Start the schedule's revision number at no less than the Unix time in milliseconds, so that it keeps
        # growing even if the ledger was lost.
        revision = max(self.state.revision + _REVISION_GAP, int(now * 1000))
        steps = self._limits.build_schedule_steps(config.interval, config.guard, self._number)
        self.sender = ScheduleSender(steps, revision, nonce, attached=device and config.resource_count > 0)

    def zero_recent_limits(self, number: int) -> None:
        """Set the usage limit to zero in interval ``number`` and the few before it. This is a precaution
        against a lost ledger: the member may have voted on these intervals, but no longer knows the
        resulting limits.
        """
        self._limits.blocked = sorted(
            {*self._limits.blocked, *range(number - KEPT_INTERVALS + 1, number + 1)}
        )

    def _forget_share(self, doubt: Doubt) -> None:
        """Hold nothing, in any interval, until a roll call shows room."""
        history = self.state.history
        history.doubt = doubt
        history.series = 0
        history.founding = 0 if doubt == "new" else None
        self._limits.fallbacks = [(0, self._limits.fallbacks[-1][1].zero())]
        self._limits.decided.clear()

    def give_up_share(self) -> bool:
        """Lower all limits to 0 at once, because the ledger or the network file has turned out to be out of
        date. Return whether the member held a fallback share.
        """
        if not any(self._limits.fallbacks[-1][1].amount):
            return False
        self.zero_recent_limits(self._number)
        self._forget_share("outdated")
        self._reschedule()
        self.store_state(None)
        return True

    def apply_config(self, config: NetworkConfig, number: int) -> None:
        """Apply the network configuration at the start of a decision. This can lower the member's fallback
        share (what it may use without a decision). It raises the share only if the member trusts the
        file's series.
        """
        self._config, self._number = config, number
        if number >= config.first_decision:
            # The member may have joined this decision before it restarted, and offered its old fallback share
            # for reallocation. In that case, lower the share only from the next decision on.
            first = number + 1 if number in self._limits.decided else number
            self._limits.cap_fallback(first, config.holding_of(self._ledger.member))
            if self.state.history.series == config.series:
                self._adopt_fallback_share(max(first, self.state.history.last_change + 1))
        self._reschedule()

    def restore_recent_limits(self, number: int) -> None:
        """Restore the usage limits of this decision and the few before it from the ledger into the
        device's schedule. This matters if the clocks were set back, because past intervals then occur
        again.
        """
        numbers = [k for k in range(number - KEPT_INTERVALS + 1, number + 1) if k not in self._limits.decided]
        entries = filter(None, map(self._ledger.get, numbers))
        self._limits.recalled = {entry.number: entry.limit for entry in entries if entry.id is not None}
        self._reschedule()

    def release_reserve(self, number: int) -> None:
        """Reduce the capacity reserved for this member to its current fallback share. Do nothing while the
        member's device or a decision may still be using an earlier, larger share.
        """
        first, holding = change = self._limits.fallbacks[-1]
        if number > first and self.sender.acknowledged and change == self._stored_fallback:
            self.state.reserved = holding.amount

    def record_agreement(self, census: ShareCensus, number: int) -> None:
        """Act on a vote that has completed without a veto: take the file's share if there is room for it."""
        if census.has_room:
            # A member that was waiting has already added its share to the pool of this decision.
            waiting = self.state.history.is_waiting(self._config, self._ledger.member)
            self._adopt_fallback_share(number if waiting else number + 1)
        self.state.history.record_agreement(census, number, self._config.series)

    def _adopt_fallback_share(self, first: int) -> None:
        """Adopt the fallback share of the network file from decision number ``first`` on."""
        holding = self._config.holding_of(self._ledger.member)
        self._limits.set_fallback(first, holding)
        self.state.reserved = elementwise_maximum(self.state.reserved, holding.amount)

    def limit_in_interval(self, number: int) -> Vector:
        """Return the member's usage limit in any past or current interval."""
        entry = None if number in self._limits.decided else self._ledger.get(number)
        return self._limits.limit_in_interval(number) if entry is None else entry.limit

    def store_proposed_limit(self, decision: Decision, census: ShareCensus, done: WriteCallback) -> None:
        """Add a decision's usage limit to the device's schedule and store it, before the member votes."""
        self.state.history.record_vote(census, decision.number, self._config.series)
        self._limits.set_limit(decision.number, decision.limit)
        self._reschedule()
        self.store_state(decision, done)

    def store_outcome(self, decision: Decision, report: Callable[[Decision], object]) -> None:
        """Store a decision's outcome, then add its usage limit to the device's schedule and call
        ``report``.
        """
        final, fallback = decision, self._limits.fallback_at(decision.number)
        if decision.status == "confirmed":
            final = replace(decision, limit=decision.share)
        elif decision.status == "fallback":
            limit = elementwise_minimum(decision.limit, fallback) if decision.id is None else fallback
            final = replace(decision, limit=limit, fallback=fallback)

        def finish(error: BaseException | None) -> None:
            if error is not None and decision.status == "confirmed":
                # The write failed, so the ledger still lists the decision as "unconfirmed". The member will
                # ask its neighbours for the outcome later.
                report(replace(decision, status="unconfirmed", reason=str(error), verdict=None))
                return
            if final.number in self._limits.decided:
                self._limits.set_limit(final.number, final.limit)
            self._reschedule()
            report(final)

        self.store_state(final, finish)

    def store_late_outcome(self, decision: Decision, report: Callable[[Decision], object]) -> None:
        """Store and report a vote's outcome that the member learnt too late to change its usage limit."""
        if decision.number not in self._concluding:
            late = replace(decision, late=True)
            self.store_state(late, lambda error: report(late) if error is None else None)

    def store_input(self, update: InputUpdate, done: WriteCallback | None) -> None:
        """Apply an update of the private input and write it to the ledger. An update that arrives while
        another is being written is stored by the next write.
        """
        self.state.update = update
        self._input_callbacks += [done] if done else []
        if not self._storing_input:
            self._flush_input()

    def close(self) -> None:
        """Start writing the latest update of the private input to the ledger, unless that write has
        already begun.
        """
        if self.state.update is not self._submitted_input:
            self._flush_input()

    def _flush_input(self) -> None:
        self._submitted_input, callbacks = self.state.update, self._input_callbacks
        self._storing_input, self._input_callbacks = True, []

        def finish(error: BaseException | None) -> None:
            self._storing_input = False
            if self.state.update is not self._submitted_input:
                self._flush_input()
            for callback in callbacks:
                callback(error)

        self.store_state(None, finish)

    def store_state(self, decision: Decision | None, done: WriteCallback | None = None) -> None:
        """Write the member's state to the ledger, together with ``decision`` if one is given. Then call
        ``done`` with the error, or with None on success.
        """
        self.state.revision = self.sender.schedule.revision
        fallback = self._limits.fallbacks[-1]
        concluding = {decision.number} if decision and decision.status != "unconfirmed" else set()
        self._concluding |= concluding

        def finish(error: BaseException | None) -> None:
            self._concluding -= concluding
            if error is None:
                self._stored_fallback = fallback
            if done is not None:
                done(error)

        self._submit(partial(self._ledger.write, decision, self.state.as_dict()), finish)

    def _reschedule(self) -> None:
        self.sender.update(
            self._limits.build_schedule_steps(self._config.interval, self._config.guard, self._number)
        )
