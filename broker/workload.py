"""What a run demands of the broker and of its connections."""

import math
from dataclasses import dataclass

# The seconds that a step may take if the run does not say.
DEFAULT_STEP_SECONDS = 60.0
# The shortest MQTT keep-alive in seconds. After 1.5 times this silence, the broker publishes the last will.
MIN_KEEPALIVE_SECONDS = 30
# The keep-alive without a stated step. 1.5 of it outlast the default step and the time since the last ping.
DEFAULT_KEEPALIVE_SECONDS = 45
# MQTT stores the keep-alive in two bytes.
_MAX_KEEPALIVE_SECONDS = 65_535
# However short the steps, a broker that is merely busy must not lose its clients.
_MIN_SILENCE_SECONDS = 2.0


@dataclass(frozen=True, slots=True)
class Workload:
    """The largest message and the longest step of a run, from which buffers and timeouts are derived.

    Attributes:
        message_mib: the size limit of one message, in MiB.
        step_seconds: the time for which an agent may compute without serving its connection, or None if the
            default timeouts suffice.
        silence_seconds: the time within which a connection notices that the broker no longer answers, while
            the event loop is free. None derives it from the step.
        burst_bytes: the bytes that an agent may send at once, if it does not retransmit what is dropped.
    """

    message_mib: int = 1
    step_seconds: float | None = None
    silence_seconds: float | None = None
    burst_bytes: int = 0

    def scale(self, limit: int) -> int:
        """Return a limit in bytes that was chosen for messages of 1 MiB, enlarged in proportion."""
        return limit * self.message_mib

    def size_buffer(self, limit: int) -> int:
        """Do as ``scale`` for the size of a buffer, which must also hold a burst."""
        return max(self.scale(limit), self.burst_bytes)

    @property
    def silence_limit(self) -> float:
        """The seconds within which a silent connection counts as lost.

        By default it is half a step, which leaves the other half to reconnect before the run gives up.
        """
        if self.silence_seconds is not None:
            return self.silence_seconds
        return max((self.step_seconds or DEFAULT_STEP_SECONDS) / 2, _MIN_SILENCE_SECONDS)

    @property
    def keepalive(self) -> int:
        """An MQTT keep-alive in seconds that outlasts a step.

        A broker closes a connection after 1.5 keep-alives of silence, and a step may begin just before a
        ping is due. A stated step gets twice its length, which leaves room for a busy machine.
        """
        if self.step_seconds is None:
            return DEFAULT_KEEPALIVE_SECONDS
        return min(max(MIN_KEEPALIVE_SECONDS, math.ceil(2 * self.step_seconds)), _MAX_KEEPALIVE_SECONDS)


DEFAULT_WORKLOAD = Workload()
