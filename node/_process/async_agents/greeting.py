"""The statuses through which async agents without a runner wait for each other and agree on time zero."""

from __future__ import annotations

import math
import time
from typing import TYPE_CHECKING

from vicinal.broker import topics
from vicinal.broker.codec import Malformed
from vicinal.node._driver import status

if TYPE_CHECKING:
    from vicinal.node._driver.agent import Publish
    from vicinal.node._process.async_agents.clock import RunClock
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId

# At its first start, an agent waits this many seconds at most until its neighbours have subscribed.
GREETING_SECONDS = 5.0
# A status can be lost like any other message, so it is repeated at this interval during those seconds.
REPEAT_SECONDS = 0.25


class Greeting:
    """One agent's status, and what it has learned from those of its neighbours.

    The field ``nonce`` of the status holds the earliest start of the run that the agent knows of.

    Attributes:
        due: the monotonic time at which ``repeat_if_due`` has work to do.
    """

    def __init__(self, config: AgentConfig, incarnation: int, clock: RunClock, publish: Publish) -> None:
        self._config = config
        self._incarnation = incarnation
        self._clock = clock
        self._publish = publish
        self._digest = status.digest_with_launch_id(config.digest(), config.seal)
        self._awaited = set() if incarnation else set(config.out_neighbours)
        self._state = status.UP
        self._announced_start = clock.began
        self._until = self.due = math.inf

    @property
    def connected(self) -> bool:
        """Whether the agent has subscribed at least once."""
        return self._until < math.inf

    def is_over(self, now: float) -> bool:
        """Return whether the agent may start."""
        if self._clock.announced:
            return self.connected and self._clock.began is not None
        # A restarted agent that has lost the start time waits for a neighbour to supply it.
        informed = not self._incarnation or self._clock.began is not None
        return self.connected and (now >= self._until or (informed and not self._awaited))

    def subscriptions(self) -> dict[str, AgentId]:
        """Return the neighbours' status topics, unless a runner announces the start."""
        neighbours = () if self._clock.announced else sorted({*self._config.hears, *self._config.heard_by})
        return {topics.status(self._config.run, j): j for j in neighbours}

    def pack(self, state: str) -> bytes:
        """Encode the agent's status."""
        began = "" if self._clock.began is None else repr(self._clock.began)
        return status.AgentStatus(state, self._incarnation, 0, self._digest, began).pack()

    def announce(self, state: str | None = None) -> None:
        """Publish the status as a retained message, optionally with a new state."""
        now = time.monotonic()
        self._state = state or self._state
        self._announced_start = self._clock.began
        self._until = min(self._until, now + GREETING_SECONDS)
        self.due = now + REPEAT_SECONDS if now < self._until and not self._clock.announced else math.inf
        self._publish(
            topics.status(self._config.run, self._config.agent), self.pack(self._state), retain=True
        )

    def repeat_if_due(self, now: float) -> None:
        """Publish the status again if that is due, or if an earlier start of the run has become known."""
        if now >= self.due or (self.connected and self._announced_start != self._clock.began):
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
        if neighbour_status.nonce:
            try:
                began = float(neighbour_status.nonce)
            except ValueError:
                began = math.nan
            if not 0 < began < math.inf:
                raise Malformed("status", f"{src}: {neighbour_status.nonce!r:.40} is not a time")
            self._clock.begin_at(began)
