"""What a run demands of the broker and of its connections."""

import math
from dataclasses import dataclass

# MQTT stores the keep-alive in two bytes.
_MAX_KEEPALIVE_SECONDS = 65_535


@dataclass(frozen=True, slots=True)
class Workload:
    """The largest message and the longest step of a run, from which buffers and timeouts are derived.

    Attributes:
        message_mib: the size limit of one message, in MiB.
        step_seconds: the time for which an agent may compute without serving its connection, or None if the
            default timeouts suffice.
    """

    message_mib: int = 1
    step_seconds: float | None = None

    def scale(self, limit: int) -> int:
        """Return a limit in bytes that was chosen for messages of 1 MiB, enlarged in proportion."""
        return limit * self.message_mib

    def keepalive(self, default: int) -> int:
        """Return an MQTT keep-alive in seconds that outlasts a step.

        A broker closes a connection after 1.5 keep-alives of silence, and a step may begin just before a
        ping is due. The step must therefore fit into half a keep-alive.
        """
        if self.step_seconds is None:
            return default
        return min(max(default, math.ceil(2 * self.step_seconds)), _MAX_KEEPALIVE_SECONDS)


DEFAULT_WORKLOAD = Workload()
