"""A failure detector based on two signals: MQTT last wills and missed heartbeats.

Either signal makes a neighbour a *suspect*. A neighbour that stays suspected for the grace period is *down*.
Any message from its newest incarnation clears both states. The silence threshold adapts to observed gaps
between messages (``DurationEstimate``), because all agents are slower on a busy machine. Suspicions appear in
progress reports. With ``on_down = "continue"`` the agent also excludes neighbours that are down
(``vicinal.node._driver.neighbours``); otherwise it waits.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.node._driver.duration_estimate import DurationEstimate

if TYPE_CHECKING:
    from collections.abc import Iterable

    from vicinal.node.protocol.agent_config import AgentId

# An agent sends a heartbeat after this many seconds without publishing.
HEARTBEAT_SECONDS = 0.5
# A neighbour is suspected of failure after PATIENCE missed heartbeats. If neighbours are often silent for
# long periods, the agent waits longer, up to MOST times as long.
MISSED_HEARTBEATS_LIMIT, MAX_TIMEOUT_FACTOR = 4, 8.0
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
        "_born",
        "_grace",
        "_heard",
        "_longest",
        "_looked",
        "_mates",
        "_myself",
        "_pace",
        "_peers",
        "_silences",
        "_since",
        "sheltered",
    )

    def __init__(
        self, peers: Iterable[AgentId], now: float, pace: float = 1.0, grace: float = SUSPICION_GRACE_SECONDS
    ) -> None:
        self._pace, self._grace = pace, grace * pace
        self._peers, self._born = tuple(peers), now
        self._heard: dict[AgentId, float] = {}
        self._since: dict[AgentId, float] = {}  # suspected neighbour -> time of first suspicion
        self._looked = self._myself = now
        # The longest gap between two messages from one neighbour. Only gaps that ended after the last check
        # for silent neighbours are considered.
        self._longest = 0.0
        self._mates: frozenset[AgentId] = frozenset()
        self._silences = DurationEstimate()
        self.sheltered = not self._peers

    def trust_local_agents(self, names: frozenset[AgentId], now: float) -> None:
        """Register the agents that run in the same process. Their silence never causes suspicion."""
        self._mates, self.sheltered = names, names.issuperset(self._peers)
        self._heard = dict.fromkeys(self._heard, now)

    def record_own_echo(self, now: float) -> None:
        """Record that the broker echoed this agent's own status, which proves that it is connected."""
        self._myself = now

    def record_message(self, peer: AgentId, now: float) -> None:
        """Record that a message arrived from a neighbour's current process, and stop suspecting that
        neighbour.
        """
        silence = now - self._heard.get(peer, now)
        if silence > self._longest and peer not in self._mates:
            self._longest = silence
        self._heard[peer] = now
        if self._since:
            self._since.pop(peer, None)

    def record_last_will(self, peer: AgentId, now: float) -> None:
        """Suspect a neighbour because the broker has published its last will."""
        self._since.setdefault(peer, now)

    def suspect_silent_neighbours(self, now: float) -> None:
        """Suspect neighbours that have been silent too long. Call every ``LOOK_EVERY * pace`` seconds."""
        least = self._pace * MISSED_HEARTBEATS_LIMIT * HEARTBEAT_SECONDS
        if self._longest:
            # Update the estimate of how long neighbours are usually silent. If this method was called late,
            # the machine is busy and messages will probably be late too, so let that delay raise the
            # estimate.
            self._silences.add_sample(
                min(max(self._longest, 2.0 * (now - self._looked)), MAX_TIMEOUT_FACTOR * least)
            )
            self._longest = 0.0
        limit = min(max(least, self._silences.upper_estimate), MAX_TIMEOUT_FACTOR * least)
        stood_still = now - self._looked - 2.0 * self._pace * SILENCE_CHECK_INTERVAL
        if stood_still > 0.0:  # this agent was stalled itself, so do not count that time as silence
            for times in (self._heard, self._since):
                times.update({peer: min(at + stood_still, now) for peer, at in times.items()})
        self._looked = now
        for peer in self._peers:
            if peer in self._mates:
                continue
            at = self._heard.get(peer)
            if now - at > limit if at is not None else now - self._born > FIRST_MESSAGE_TIMEOUT * self._pace:
                self._since.setdefault(peer, now)
        if self._since and now - max(self._myself, self._born, *self._heard.values()) > limit:
            # No messages arrive at all, so the fault lies with this agent's connection or the broker. Restart
            # each suspected neighbour's grace period, so that none is wrongly declared down.
            self._since = dict.fromkeys(self._since, now)

    def seconds_of_silence(self, peers: Iterable[AgentId], now: float) -> float:
        """Return the seconds since the last message from any of these neighbours, or infinity if ``peers`` is
        empty.
        """
        return min((now - self.last_message_time(peer) for peer in peers), default=float("inf"))

    def last_message_time(self, peer: AgentId) -> float:
        """Return the time of a neighbour's last message, or this agent's start time if there was none."""
        return self._heard.get(peer, self._born)

    @property
    def has_suspects(self) -> bool:
        """Whether any neighbour is suspected of having failed."""
        return bool(self._since)

    def suspected_longer_than(self, now: float, seconds: float) -> list[AgentId]:
        """Return the neighbours that have been suspected for more than ``seconds``, sorted."""
        return [peer for peer, since in sorted(self._since.items()) if now - since > seconds]

    def suspected_neighbours(self) -> dict[AgentId, str]:
        """Map each neighbour that seems to have failed to ``suspect``, or to ``down`` once the suspicion has
        outlasted the grace period. Healthy neighbours are omitted.
        """
        return {
            peer: "down" if self._looked - since > self._grace else "suspect"
            for peer, since in sorted(self._since.items())
        }
