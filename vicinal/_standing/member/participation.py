"""Carry out the steps of one decision: writing to the ledger, updating the device's schedule and voting.
The order of these steps guarantees that the members' total use never exceeds the capacity.
"""

import math
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from vicinal._standing.member import message_formats
from vicinal._standing.member.decision_protocol import VetoReason

if TYPE_CHECKING:
    from vicinal._standing.member.channel import DecisionChannel
    from vicinal._standing.member.clock import IntervalClock
    from vicinal._standing.member.config import NetworkConfig
    from vicinal._standing.member.decision import Decision
    from vicinal._standing.member.decision_protocol import DecisionProtocol
    from vicinal._standing.member.limit_keeper import LimitKeeper

DEVICE_SILENT = "this member's device has not acknowledged its schedule"
# A member that has vetoed several decisions in a row skips the next ones, but at most this many.
_MAX_SKIPPED_DECISIONS = 16


def acknowledgement_timeout(config: NetworkConfig) -> float:
    """Return the longest time in seconds that a member waits for its device's acknowledgement and its
    ledger write before it votes against the decision.
    """
    return min(max(config.grace, config.guard), config.interval / 2)


class VetoBackoff:
    """An exponential back-off that makes a member skip decisions after it has vetoed several in a row.

    Otherwise a device or disk that works, but always too slowly, would make every decision fail for everyone.
    """

    def __init__(self) -> None:
        self._remaining = self._next_pause = 0
        self._cause = ""

    def record(self, protocol: DecisionProtocol | None) -> None:
        """Update the back-off after a decision has ended. ``protocol`` is None if the member did not take
        part in it.
        """
        if protocol is None:
            self._remaining = max(0, self._remaining - 1)
        elif protocol.veto is not None:
            self._remaining, self._cause = self._next_pause, protocol.veto.name.lower()
            self._next_pause = min(max(1, 2 * self._next_pause), _MAX_SKIPPED_DECISIONS)
        elif protocol.voted:
            self._next_pause = 0

    @property
    def reason_to_skip(self) -> str | None:
        """Why the member must stay out of the next decision, or None."""
        return (
            f"this member's {self._cause} was repeatedly too late for the vote" if self._remaining else None
        )


class Participation:
    """A member's progress through one decision. The member stores the proposed result, waits for its
    device to acknowledge the new schedule, votes, and records the outcome.

    Args:
        config: the network's configuration.
        blank: the decision that applies if there is no result.
        decision_protocol: the protocol of this decision.
        keeper, channel, clock: the member's components.
        report: is called once, with the decision.
    Attributes:
        concluded: whether the decision has been passed to the ledger for reporting.
    """

    def __init__(
        self,
        config: NetworkConfig,
        blank: Decision,
        protocol: DecisionProtocol,
        keeper: LimitKeeper,
        channel: DecisionChannel,
        clock: IntervalClock,
        report: Callable[[Decision], object],
    ) -> None:
        self._config = config
        self.decision = blank
        self.decision_protocol = protocol
        self._keeper = keeper
        self._channel = channel
        self._clock = clock
        self._report = report
        self.concluded = self._stored = self._queried = False
        self._write_error: BaseException | None = None
        self._veto_at = math.inf

    @property
    def deadline(self) -> float:
        """The monotonic time at which the member stops waiting and votes against the decision."""
        return self._veto_at if self.decision_protocol.paused and not self.concluded else math.inf

    def advance(self) -> None:
        """Take the next step of the decision, if the protocol, the ledger and the device are ready for it."""
        protocol, channel = self.decision_protocol, self._channel
        if self.concluded:
            return
        if protocol.prepared is not None and protocol.prepared is not self.decision:
            self._prepare(protocol.prepared)
        if protocol.paused:
            self._vote_when_ready()
        if protocol.outcome is not None:
            if protocol.all_prepared:
                self._keeper.record_agreement(protocol.census, protocol.outcome.number)
            self.conclude(protocol.outcome)
        elif channel.failure is not None and not self._may_be_confirmed_elsewhere:
            self.abandon()
        elif channel.failure is not None and not self._queried:
            self._queried = True
            for neighbour in channel.neighbours:
                channel.send_to(neighbour, message_formats.pack_catch_up([self.decision]))

    def _prepare(self, decision: Decision) -> None:
        self.decision = decision
        self._stored = False
        self._write_error = None
        # Stop waiting for the device and the ledger early enough for a veto to reach the other members in
        # this interval. They can use their whole fallback shares only once they know that the decision has
        # failed.
        timeout = min(
            acknowledgement_timeout(self._config), 0.75 * self._clock.seconds_remaining(self._config)
        )
        self._veto_at = self._clock.monotonic() + timeout
        self._keeper.store_proposed_limit(
            decision, self.decision_protocol.census, partial(self._note_write, decision)
        )

    def _note_write(self, decision: Decision, error: BaseException | None) -> None:
        # Ignore an outdated write. A write becomes outdated if the participants change while it is in
        # progress.
        if decision is self.decision:
            self._stored, self._write_error = error is None, error

    def _vote_when_ready(self) -> None:
        if self._stored and self._keeper.sender.acknowledged:
            self.decision_protocol.proceed_to_vote(None)
        elif self._write_error is not None or self._clock.monotonic() >= self._veto_at:
            self.decision_protocol.proceed_to_vote(VetoReason.DEVICE if self._stored else VetoReason.LEDGER)
        else:
            return
        self._channel.resume()

    @property
    def _may_be_confirmed_elsewhere(self) -> bool:
        """Whether another participant may have confirmed the decision."""
        return self.decision_protocol.voted and self.decision_protocol.veto is None

    def abandon(self, reason: str | None = None) -> None:
        """End the decision without knowing how the vote turned out. Do nothing if the decision has already
        ended.
        """
        if not self.concluded:
            decision = replace(self.decision, reason=reason or self._channel.explain_failure())
            self.conclude(
                decision if self._may_be_confirmed_elsewhere else replace(decision, status="fallback")
            )

    def conclude(self, decision: Decision) -> None:
        """Record and report the decision."""
        self.concluded = True
        driver = self._channel.driver
        if self.decision_protocol.veto is VetoReason.DEVICE:
            decision = replace(decision, reason=DEVICE_SILENT)
        elif self.decision_protocol.veto is VetoReason.LEDGER:
            decision = replace(decision, reason=str(self._write_error or "writing the ledger took too long"))
        seconds = round(self._clock.monotonic() - self._clock.began, 6)
        self._keeper.store_outcome(
            replace(decision, rounds=driver.protocol_instance.rounds_sent, seconds=seconds), self._report
        )
