"""The statuses through which async agents without a runner wait for each other and agree on time zero."""

from __future__ import annotations

import math
import time
from typing import TYPE_CHECKING

from vicinal.broker import topics
from vicinal.broker.codec import Malformed
from vicinal.node._driver import status
from vicinal.node._process.async_agents.clock import LabClock

if TYPE_CHECKING:
    from vicinal.node._driver.agent import Publish
    from vicinal.node._process.async_agents.clock import RunClock
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId

# At its first start, an agent waits this many seconds at most until its neighbours have subscribed.
GREETING_SECONDS = 5.0
# A status can be lost like any other message, so it is repeated at this interval during those seconds.
REPEAT_SECONDS = 0.25
# With a ``LabClock``, a restarted agent gives its neighbours this many seconds to tell it the time.
_ANSWER_SECONDS = 1.0


class Greeting:
    """One agent's status, and what it has learned from those of its neighbours.

    The field ``nonce`` of the status holds the earliest start of the run that the agent knows of or, with a
    ``LabClock``, the seconds since then.

    With ``hops``, agents may be started minutes apart, on machines whose clocks differ. Each then waits until
    all have subscribed, and counts the time from its own start. It learns this from its neighbours alone: a
    status whose field ``words`` is n says that every agent fewer than n hops away has subscribed.

    Args:
        hops: an upper bound on the hops between two agents, or None to wait only briefly for the neighbours.
    Attributes:
        due: the monotonic time at which ``repeat_if_due`` has work to do.
    """

    def __init__(
        self,
        config: AgentConfig,
        incarnation: int,
        clock: RunClock,
        publish: Publish,
        hops: int | None = None,
    ) -> None:
        self._config = config
        self._incarnation = incarnation
        self._clock = clock
        self._publish = publish
        self._digest = status.digest_with_launch_id(config.digest(), config.seal)
        self._awaited = set() if incarnation else set(config.out_neighbours)
        self._state = status.UP
        self._announced_start = clock.began
        self._until = self.due = math.inf
        self._hops = hops
        self._neighbours_reach = dict.fromkeys(sorted({*config.hears, *config.heard_by}), 0)
        self._announced_reach = 0
        self._has_neighbour_begun = False
        self._incarnations: dict[AgentId, int] = {}

    @property
    def connected(self) -> bool:
        """Whether the agent has subscribed at least once."""
        return self._until < math.inf

    def is_over(self, now: float) -> bool:
        """Return whether the agent may start."""
        if self._clock.announced:
            return self.connected and self._clock.began is not None
        if self._hops is not None:
            has_begun = self._has_neighbour_begun or self._clock.began is not None
            if self._incarnation and now < self._until - GREETING_SECONDS + _ANSWER_SECONDS:
                return False
            return self.connected and (has_begun or self._reach > self._hops)
        # A restarted agent that has lost the start time waits for a neighbour to supply it.
        informed = not self._incarnation or self._clock.began is not None
        return self.connected and (now >= self._until or (informed and not self._awaited))

    @property
    def _reach(self) -> int:
        """With ``hops``, the distance below which all agents are known to have subscribed. Otherwise 0."""
        if self._hops is None:
            return 0
        return 1 + min([self._hops, *self._neighbours_reach.values()])

    def awaited_neighbours(self) -> tuple[AgentId, ...]:
        """With ``hops``, return the neighbours that are missing, or else nearest to a missing agent."""
        if self._hops is None or self.is_over(time.monotonic()):
            return ()
        own_reach = self._reach
        return tuple(j for j, reach in self._neighbours_reach.items() if reach < own_reach)

    def subscriptions(self) -> dict[str, AgentId]:
        """Return the neighbours' status topics, unless a runner announces the start."""
        neighbours = () if self._clock.announced else sorted({*self._config.hears, *self._config.heard_by})
        return {topics.status(self._config.run, j): j for j in neighbours}

    def pack(self, state: str) -> bytes:
        """Encode the agent's status."""
        began = self._clock.describe()
        return status.AgentStatus(state, self._incarnation, 0, self._digest, began, words=self._reach).pack()

    def announce(self, state: str | None = None) -> None:
        """Publish the status as a retained message, optionally with a new state."""
        now = time.monotonic()
        self._state = state or self._state
        self._announced_start = self._clock.began
        self._announced_reach = self._reach
        self._until = min(self._until, now + GREETING_SECONDS)
        self.due = now + REPEAT_SECONDS if now < self._until and not self._clock.announced else math.inf
        self._publish(
            topics.status(self._config.run, self._config.agent), self.pack(self._state), retain=True
        )

    def repeat_if_due(self, now: float) -> None:
        """Publish the status again if that is due, or if its content has changed."""
        has_changed = self._announced_start != self._clock.began or self._announced_reach != self._reach
        if now >= self.due or (self.connected and has_changed):
            self.announce()

    def receive(self, src: AgentId, payload: bytes) -> None:
        """Handle a neighbour's status.

        Raises:
            Malformed: if it is invalid.
        """
        neighbour_status = status.decode_status(payload)
        if neighbour_status.digest != self._digest or neighbour_status.state == status.DOWN:
            return
        self._awaited.discard(src)
        self._neighbours_reach[src] = neighbour_status.words
        if self._hops is not None and neighbour_status.incarnation > self._incarnations.get(src, 0):
            self._incarnations[src] = neighbour_status.incarnation
            self.announce()  # the retained status has an old time
        if neighbour_status.nonce:
            try:
                began = float(neighbour_status.nonce)
            except ValueError:
                began = math.nan
            if not (0 < began < math.inf or (began == 0 and self._hops is not None)):
                raise Malformed("status", f"{src}: {neighbour_status.nonce!r:.40} is not a time")
            self._has_neighbour_begun = True
            if not isinstance(self._clock, LabClock):
                self._clock.begin_at(began)
            elif self._incarnation:
                self._clock.advance_to(began)
