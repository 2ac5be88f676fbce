"""Schedules of usage limits, which a member retransmits to its device until the device acknowledges them."""

import math
import re
from dataclasses import dataclass

type Steps = tuple[tuple[float, tuple[float, ...]], ...]

# A schedule id is "<revision>-<process nonce>". Revisions of up to 15 digits are exact in every JSON parser.
_SCHEDULE_ID_PATTERN = re.compile(r"([0-9]{1,15})-\w{1,64}")
# The number of retransmissions of a schedule within the acknowledgement timeout.
_RETRANSMISSIONS_PER_TIMEOUT = 8


@dataclass(frozen=True, slots=True)
class Schedule:
    """The usage limits over time that a device must follow, even if it never receives another message.

    A device keeps the schedule with the highest revision. It answers every schedule that it receives with
    the id of the one that it keeps.

    Attributes:
        id: an identifier that is never used for another schedule.
        revision: a number that grows with each change, also across restarts.
        steps: (Unix time, limit from then on) in order of time. A limit has one entry for each pooled
            resource. The first limit also applies before its time, and the last is the fallback share,
            or zero for a member that takes turns.
    """

    id: str
    revision: int
    steps: Steps

    def limit_at(self, now: float) -> tuple[float, ...]:
        """Return the limit at this Unix time."""
        return next((limit for start, limit in reversed(self.steps) if start <= now), self.steps[0][1])

    def next_change(self, now: float) -> float:
        """Return the first Unix time after ``now`` at which the limit changes, or infinity."""
        return next((start for start, _ in self.steps[1:] if start > now), math.inf)

    def as_dict(self) -> dict[str, object]:
        """Return the schedule as JSON data."""
        steps = [[start, list(limit)] for start, limit in self.steps]
        return {"id": self.id, "revision": self.revision, "steps": steps}


class ScheduleSender:
    """The sender's state for delivering schedules to one device. Times are monotonic seconds.

    Args:
        steps: the content of the first schedule.
        revision: the revision of the first schedule.
        nonce: the identifier of this process.
        attached: whether a device is attached. If not, every schedule counts as acknowledged.
    Attributes:
        schedule: the newest schedule.
        acknowledged: whether the device is known to hold the newest schedule.
        deadline: the time at which the schedule must next be sent.
    """

    def __init__(self, steps: Steps, revision: int, nonce: str, *, attached: bool) -> None:
        self._nonce, self._attached = nonce, attached
        self._waiting_since = math.inf
        self._issue(steps, revision)

    def _issue(self, steps: Steps, revision: int) -> None:
        self.schedule = Schedule(f"{revision}-{self._nonce}", revision, steps)
        self.acknowledged = not self._attached
        self.deadline = -math.inf

    def update(self, steps: Steps) -> None:
        """Issue a new schedule, unless its content would be unchanged."""
        if steps != self.schedule.steps:
            self._issue(steps, self.schedule.revision + 1)

    def attach(self) -> None:
        """Wait for acknowledgements from now on, beginning with that of the newest schedule."""
        self._attached, self.acknowledged, self.deadline = True, False, -math.inf

    def reissue(self) -> None:
        """Require a new acknowledgement of the present limits."""
        self._issue(self.schedule.steps, self.schedule.revision + 1)

    def acknowledge(self, schedule_id: object) -> str | None:
        """Handle the device's acknowledgement of a schedule. Return None if it is accepted, and otherwise
        the reason for rejecting it.
        """
        if schedule_id == self.schedule.id:
            self.acknowledged = True
            self.deadline = math.inf
            self._waiting_since = math.inf
            return None
        if not isinstance(schedule_id, str) or not (match := _SCHEDULE_ID_PATTERN.fullmatch(schedule_id)):
            return "malformed-acknowledgement"
        if (revision := int(match[1])) >= self.schedule.revision:
            # The device holds a schedule that this member sent before it restarted. The device ignores lower
            # revision numbers, so send the current schedule again with a higher number. This happens if the
            # ledger was lost and the clock was set back.
            self._issue(self.schedule.steps, revision + 1)
        return "stale-acknowledgement"

    def seconds_unacknowledged(self, now: float) -> float:
        """Return the seconds for which an acknowledgement has been outstanding."""
        return max(0.0, now - self._waiting_since)

    def mark_sent(self, now: float, timeout: float) -> None:
        """Set the timer for retransmitting the schedule. Retransmissions become less frequent after
        ``timeout`` seconds without an acknowledgement.
        """
        if self.acknowledged:
            self.deadline = math.inf
        else:
            self._waiting_since = min(self._waiting_since, now)
            self.deadline = now + (
                timeout
                if self.seconds_unacknowledged(now) >= timeout
                else timeout / _RETRANSMISSIONS_PER_TIMEOUT
            )
