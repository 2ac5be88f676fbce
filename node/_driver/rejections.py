"""Detect that an agent is stalled because its validator keeps rejecting a neighbour's messages.

One rejection proves nothing: the message may be forged, and the genuine one then replaces it. The agent
itself never gives up. It only reports the stall, and the runner ends the run.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentId

# An agent counts as stalled once it has rejected at least this many consecutive messages from one neighbour.
MIN_REJECTIONS = 5
# Those rejections must also span at least this many seconds.
MIN_REJECTION_SECONDS = 3.0


class RejectionLog:
    """The messages that one protocol instance has rejected since each neighbour's last valid message.

    Attributes:
        latest: neighbour -> description of the most recent rejection.
        stall: description of the rejection that stalls the agent, or None.
    """

    __slots__ = ("_series", "latest", "stall")

    def __init__(self) -> None:
        self.latest: dict[AgentId, str] = {}
        self.stall: str | None = None
        self._series: dict[AgentId, tuple[float, int]] = {}

    def clear(self, sender: AgentId) -> None:
        """Forget the rejected messages of a neighbour, once that neighbour has sent a valid one."""
        self.latest.pop(sender, None)
        if self._series.pop(sender, None):
            self.stall = None

    def count_blocking_rejection(self, sender: AgentId, now: float) -> None:
        """Count the rejection of a message that the agent needs in order to proceed. Mark the agent as
        stalled if such rejections persist.
        """
        since, count = self._series.get(sender, (now, 0))
        self._series[sender] = since, count + 1
        if count + 1 >= MIN_REJECTIONS and now - since >= MIN_REJECTION_SECONDS:
            self.stall = (
                f"{self.latest[sender]}; {sender} has sent no valid message for {MIN_REJECTION_SECONDS:g} s"
            )
