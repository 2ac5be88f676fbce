"""A failure detector based on two signals: MQTT last wills and missed heartbeats.

Either signal makes a neighbour a *suspect*. A neighbour that stays suspected for the grace period is *down*.
Any message from its newest incarnation clears both states. The silence threshold adapts to observed gaps
between messages (``DurationEstimate``), because all agents are slower on a busy machine. Suspicions appear in
progress reports. With ``on_down = "continue"`` the agent also excludes neighbours that are down
(``vicinal.node._driver.neighbours``); otherwise it waits.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from vicinal.node._driver.duration_estimate import DurationEstimate

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentId

# An agent sends a heartbeat after this many seconds without publishing.
HEARTBEAT_SECONDS = 0.5
# A neighbour is suspected of failure after this many missed heartbeats.
MISSED_HEARTBEATS_LIMIT = 4
# If neighbours are often silent for long periods, the agent waits longer, up to this many times as long.
MAX_TIMEOUT_FACTOR = 8.0
# Seconds allowed for a neighbour's first message. Starting 1,000 agents can take a minute on a busy machine.
FIRST_MESSAGE_TIMEOUT = 60.0
# Seconds between two checks for silent neighbours.
SILENCE_CHECK_INTERVAL = 0.25
# Seconds after which a suspected neighbour counts as down.
SUSPICION_GRACE_SECONDS = 10.0


class FailureDetector:
    """One agent's failure detector for its neighbours.

    Args:
        peers: the neighbours.
        now: the current time in seconds. Later calls must use the same clock.
        pace: the factor on all timeouts; see
            ``vicinal.node._driver.retransmission_timer.timeout_stretch_factor``.
        grace: seconds after which a suspect is down.
    Attributes:
        sheltered: whether all neighbours run in this process, so that none needs heartbeats.
    """

    __slots__ = (
        "_checked_at",
        "_grace",
        "_last_echo_at",
        "_last_message_at",
        "_local_agents",
        "_longest_silence",
        "_peers",
        "_silences",
        "_started_at",
        "_suspected_since",
        "_timeout_factor",
        "sheltered",
    )

    def __init__(
        self, peers: Iterable[AgentId], now: float, pace: float = 1.0, grace: float = SUSPICION_GRACE_SECONDS
    ) -> None:
        self._timeout_factor, self._grace = pace, grace * pace
        self._peers, self._started_at = tuple(peers), now
        self._last_message_at: dict[AgentId, float] = {}
        self._suspected_since: dict[AgentId, float] = {}  # suspected neighbour -> time of first suspicion
        self._checked_at = self._last_echo_at = now
        # The longest gap between two messages from one neighbour. Only gaps that ended after the last check
        # for silent neighbours are considered.
        self._longest_silence = 0.0
        self._local_agents: frozenset[AgentId] = frozenset()
        self._silences = DurationEstimate()
        self.sheltered = not self._peers

    def trust_local_agents(self, names: frozenset[AgentId], now: float) -> None:
        """Register the agents that run in the same process. Their silence never causes suspicion."""
        self._local_agents, self.sheltered = names, names.issuperset(self._peers)
        self._last_message_at = dict.fromkeys(self._last_message_at, now)

    def record_own_echo(self, now: float) -> None:
        """Record that the broker echoed this agent's own status, which proves that it is connected."""
        self._last_echo_at = now

    def record_message(self, peer: AgentId, now: float) -> None:
        """Record that a message arrived from a neighbour's current process, and stop suspecting that
        neighbour.
        """
        silence = now - self._last_message_at.get(peer, now)
        if silence > self._longest_silence and peer not in self._local_agents:
            self._longest_silence = silence
        self._last_message_at[peer] = now
        if self._suspected_since:
            self._suspected_since.pop(peer, None)

    def record_last_will(self, peer: AgentId, now: float) -> None:
        """Suspect a neighbour because the broker has published its last will."""
        self._suspected_since.setdefault(peer, now)

    def suspect_silent_neighbours(self, now: float) -> None:
        """Suspect neighbours that have been silent too long. Call this every
        ``SILENCE_CHECK_INTERVAL * pace`` seconds.
        """
        min_timeout = self._timeout_factor * MISSED_HEARTBEATS_LIMIT * HEARTBEAT_SECONDS
        if self._longest_silence:
            # Update the estimate of how long neighbours are usually silent. If this method was called late,
            # the machine is busy and messages will probably be late too, so let that delay raise the
            # estimate.
            self._silences.add_sample(
                min(
                    max(self._longest_silence, 2.0 * (now - self._checked_at)),
                    MAX_TIMEOUT_FACTOR * min_timeout,
                )
            )
            self._longest_silence = 0.0
        timeout = min(max(min_timeout, self._silences.upper_estimate), MAX_TIMEOUT_FACTOR * min_timeout)
        stalled_seconds = now - self._checked_at - 2.0 * self._timeout_factor * SILENCE_CHECK_INTERVAL
        if stalled_seconds > 0.0:  # this agent was stalled itself, so do not count that time as silence
            for times in (self._last_message_at, self._suspected_since):
                times.update({peer: min(at + stalled_seconds, now) for peer, at in times.items()})
        self._checked_at = now
        for peer in self._peers:
            if peer in self._local_agents:
                continue
            at = self._last_message_at.get(peer)
            if (
                now - at > timeout
                if at is not None
                else now - self._started_at > FIRST_MESSAGE_TIMEOUT * self._timeout_factor
            ):
                self._suspected_since.setdefault(peer, now)
        if (
            self._suspected_since
            and now - max(self._last_echo_at, self._started_at, *self._last_message_at.values()) > timeout
        ):
            # No messages arrive at all, so the fault lies with this agent's connection or the broker. Restart
            # each suspected neighbour's grace period, so that none is wrongly declared down.
            self._suspected_since = dict.fromkeys(self._suspected_since, now)

    def seconds_of_silence(self, peers: Iterable[AgentId], now: float) -> float:
        """Return the seconds since the last message from any of these neighbours, or infinity if ``peers`` is
        empty.
        """
        return min((now - self.last_message_time(peer) for peer in peers), default=float("inf"))

    def last_message_time(self, peer: AgentId) -> float:
        """Return the time of a neighbour's last message, or this agent's start time if there was none."""
        return self._last_message_at.get(peer, self._started_at)

    @property
    def has_suspects(self) -> bool:
        """Whether any neighbour is suspected of having failed."""
        return bool(self._suspected_since)

    def suspected_longer_than(self, now: float, seconds: float) -> list[AgentId]:
        """Return the neighbours that have been suspected for more than ``seconds``, sorted."""
        return [peer for peer, since in sorted(self._suspected_since.items()) if now - since > seconds]

    def suspected_neighbours(self) -> dict[AgentId, str]:
        """Map each neighbour that seems to have failed to ``suspect``, or to ``down`` once the suspicion has
        outlasted the grace period. Healthy neighbours are omitted.
        """
        return {
            peer: "down" if self._checked_at - since > self._grace else "suspect"
            for peer, since in sorted(self._suspected_since.items())
        }
