"""Who seems to be there: two signals, never one, and every suspicion can be refuted.

A last will says that the broker lost a neighbour's connection, silence that nothing has come for several
heartbeats. Either makes a *suspect*; one that stays so through a grace period is *down*. Any message of the
neighbour's newest life refutes both. On a busy machine all are silent for longer: how long a silence must be
follows those that have ended, by the estimator that pauses follow as well. Whoever watches is told; an agent
that goes on without neighbours that are down (``vicinal.node.driver.neighbours``) acts on it, others wait.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.node.driver.usual import DurationEstimate

if TYPE_CHECKING:
    from collections.abc import Iterable

    from vicinal.node.protocol.part import AgentId

# An agent that has published nothing for this long says that it is there.
HEARTBEAT = 0.5
# Silence of so many heartbeats makes a suspect; a longer one where silences usually are, up to so many times.
PATIENCE, MOST = 4, 8.0
# Who was never heard may be starting for so many seconds: on a busy machine a thousand agents take a minute.
STARTS = 60.0
# How often an agent compares silences with its clock.
LOOK_EVERY = 0.25
# A suspect for so many seconds is down.
GRACE = 10.0


class Liveness:
    """What one agent believes about its neighbours.

    Args:
        peers: the neighbours.
        now: seconds, on the clock of all later calls.
        pace: by how much everything takes longer, see ``vicinal.node.driver.pacing.pace_of``.
        grace: seconds after which a suspect is down.

    Attributes:
        sheltered: whether nobody has to be told that this agent is there.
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

    def __init__(self, peers: Iterable[AgentId], now: float, pace: float = 1.0, grace: float = GRACE) -> None:
        self._pace, self._grace = pace, grace * pace
        self._peers, self._born = tuple(peers), now
        self._heard: dict[AgentId, float] = {}
        self._since: dict[AgentId, float] = {}  # suspect -> since when
        self._looked = self._myself = now
        self._longest = 0.0  # silence that has ended since the last look
        self._mates: frozenset[AgentId] = frozenset()
        self._silences = DurationEstimate()
        self.sheltered = not self._peers

    def live_with(self, names: frozenset[AgentId], now: float) -> None:
        """These share the process of this agent: while it runs so do they, whether they speak or not."""
        self._mates, self.sheltered = names, names.issuperset(self._peers)
        self._heard = dict.fromkeys(self._heard, now)

    def myself(self, now: float) -> None:
        """The broker has brought this agent its own words: it is connected."""
        self._myself = now

    def heard(self, peer: AgentId, now: float) -> None:
        """A message of the neighbour's newest life has come; whatever was suspected is refuted."""
        silence = now - self._heard.get(peer, now)
        if silence > self._longest and peer not in self._mates:
            self._longest = silence
        self._heard[peer] = now
        if self._since:
            self._since.pop(peer, None)

    def will(self, peer: AgentId, now: float) -> None:
        """The broker has published the neighbour's last will."""
        self._since.setdefault(peer, now)

    def look(self, now: float) -> None:
        """Compare silences with the clock; to be called every ``LOOK_EVERY`` seconds, times the pace."""
        least = self._pace * PATIENCE * HEARTBEAT
        if self._longest:
            # On a busy machine this agent looks late itself, and knows it before it has waited for anybody.
            self._silences.take(min(max(self._longest, 2.0 * (now - self._looked)), MOST * least))
            self._longest = 0.0
        limit = min(max(least, self._silences.longest), MOST * least)
        stood_still = now - self._looked - 2.0 * self._pace * LOOK_EVERY
        if stood_still > 0.0:  # this agent did, or its machine: it must not blame its neighbours
            for times in (self._heard, self._since):
                times.update({peer: min(at + stood_still, now) for peer, at in times.items()})
        self._looked = now
        for peer in self._peers:
            if peer in self._mates:
                continue
            at = self._heard.get(peer)
            if now - at > limit if at is not None else now - self._born > STARTS * self._pace:
                self._since.setdefault(peer, now)
        if self._since and now - max(self._myself, self._born, *self._heard.values()) > limit:
            # Nothing at all arrives here: it is this agent, or the broker, that is cut off.
            self._since = dict.fromkeys(self._since, now)

    def silence(self, peers: Iterable[AgentId], now: float) -> float:
        """Seconds since any of these neighbours was heard; infinite if there are none."""
        return min((now - self.heard_at(peer) for peer in peers), default=float("inf"))

    def heard_at(self, peer: AgentId) -> float:
        """When the neighbour was heard last; if never, when this agent began."""
        return self._heard.get(peer, self._born)

    @property
    def uneasy(self) -> bool:
        """Whether there is any suspicion."""
        return bool(self._since)

    def silent(self, now: float, seconds: float) -> list[AgentId]:
        """The neighbours that have been suspects for so many seconds; ascending."""
        return [peer for peer, since in sorted(self._since.items()) if now - since > seconds]

    def suspects(self) -> dict[AgentId, str]:
        """Neighbour -> ``suspect`` or ``down``; those that are neither are left out."""
        return {
            peer: "down" if self._looked - since > self._grace else "suspect"
            for peer, since in sorted(self._since.items())
        }
