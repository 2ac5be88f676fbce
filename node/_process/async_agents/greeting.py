"""The statuses through which async agents without a runner wait for each other and agree on time zero."""

import math
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING

from vicinal.broker import topics
from vicinal.broker.codec import Malformed
from vicinal.node._driver import status
from vicinal.node._process.async_agents.clock import LabClock

if TYPE_CHECKING:
    from vicinal.node._driver.agent import Publish
    from vicinal.node._process.async_agents.clock import RunClock
    from vicinal.node._process.async_agents.start_wave import StartWave
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId

# A broker may lose a status that crosses a neighbour's subscription, so news is repeated after these pauses.
REPEAT_SECONDS = (0.25, 1.0, 4.0)
# With a ``LabClock``, a restarted agent gives its neighbours this many seconds to tell it the time.
_ANSWER_SECONDS = 1.0


class Greeting:
    """One agent's status, and what it has learned from those of its neighbours in other processes.

    The field ``nonce`` of the status holds the earliest start of the run that the agent knows of or, with a
    ``LabClock``, the seconds since then. The field ``words`` is 1 if the agent's process is ready.

    Attributes:
        due: the monotonic time at which ``repeat_if_due`` has work to do.
    """

    def __init__(
        self, config: AgentConfig, incarnation: int, clock: RunClock, publish: Publish, wave: StartWave
    ) -> None:
        self._config = config
        self._incarnation = incarnation
        self._clock = clock
        self._publish = publish
        self._wave = wave
        self._digest = status.digest_with_launch_id(config.digest(), config.seal)
        self._neighbours = (
            [] if clock.announced else sorted({*config.in_neighbours, *config.out_neighbours} - wave.members)
        )
        self._state = status.UP
        self._announced_news = self._news
        self._pauses: Iterator[float] = iter(())
        self._subscribed_at = self.due = math.inf
        self._incarnations: dict[AgentId, int] = {}  # of the neighbours whose status has arrived

    @property
    def connected(self) -> bool:
        """Whether the agent has subscribed at least once."""
        return self._subscribed_at < math.inf

    @property
    def _news(self) -> tuple[float | None, bool]:
        return self._clock.began, bool(self._neighbours) and self._wave.is_ready

    def is_over(self, now: float) -> bool:
        """Return whether the agent may start."""
        asks_the_time = self._incarnation and isinstance(self._clock, LabClock)
        if not self.connected or (asks_the_time and now < self._subscribed_at + _ANSWER_SECONDS):
            return False
        return self._clock.began is not None or (not self._clock.announced and self._wave.may_begin(now))

    def next_timeout(self, after: float) -> float:
        """Return the monotonic time at which a wait ends or the status is due, if no news comes."""
        ends_of_waits = (self._subscribed_at + _ANSWER_SECONDS, self._wave.deadline)
        return min([self.due, *(end for end in ends_of_waits if end > after)])

    def has_missed_start(self) -> bool:
        """Return whether the run began before the agent subscribed, although it was to be there."""
        was_awaited = self._wave.is_in_tree and not self._incarnation
        return was_awaited and self._clock() > time.monotonic() - self._subscribed_at

    def awaited_neighbours(self) -> tuple[AgentId, ...]:
        """Return the neighbours that are missing, or else those that lead to a missing agent."""
        if self.is_over(time.monotonic()):
            return ()
        missing = tuple(j for j in self._neighbours if j not in self._incarnations)
        return missing or tuple(filter(self._wave.awaits, self._neighbours))

    def subscriptions(self) -> dict[str, AgentId]:
        """Return the neighbours' status topics, unless a runner announces the start."""
        return {topics.status(self._config.run, j): j for j in self._neighbours}

    def pack(self, state: str) -> bytes:
        """Encode the agent's status."""
        began = self._clock.describe()
        ready = int(self._wave.is_ready)
        return status.AgentStatus(state, self._incarnation, 0, self._digest, began, words=ready).pack()

    def announce(self, state: str | None = None) -> None:
        """Publish the status as a retained message, optionally with a new state."""
        self._subscribed_at = min(self._subscribed_at, time.monotonic())
        self._wave.note_subscription(self._config.agent)
        self._state = state or self._state
        self._announced_news = self._news
        self._pauses = iter(REPEAT_SECONDS if self._neighbours else ())
        self._publish_status()

    def repeat_if_due(self, now: float) -> None:
        """Publish the status again if its content has changed, or if that is due."""
        if self.connected and self._announced_news != self._news:
            self.announce()
        elif now >= self.due:
            self._publish_status()

    def _publish_status(self) -> None:
        self.due = time.monotonic() + next(self._pauses, math.inf)
        self._publish(
            topics.status(self._config.run, self._config.agent), self.pack(self._state), retain=True
        )

    def receive(self, src: AgentId, payload: bytes) -> None:
        """Handle a neighbour's status.

        Raises:
            Malformed: if it is invalid.
        """
        neighbour_status = status.decode_status(payload)
        if neighbour_status.digest != self._digest or neighbour_status.state == status.DOWN:
            return
        if neighbour_status.words:
            self._wave.note_ready(src)
        has_restarted = neighbour_status.incarnation > self._incarnations.get(src, 0)
        self._incarnations[src] = neighbour_status.incarnation
        counts_seconds = isinstance(self._clock, LabClock)
        if has_restarted and counts_seconds and self.connected:
            self.announce()  # the retained status has an old time
        if neighbour_status.nonce:
            try:
                began = float(neighbour_status.nonce)
            except ValueError:
                began = math.nan
            if not (0 < began < math.inf or (began == 0 and counts_seconds)):
                raise Malformed("status", f"{src}: {neighbour_status.nonce!r:.40} is not a time")
            self._wave.has_neighbour_begun = True
            if not isinstance(self._clock, LabClock):
                self._clock.begin_at(began)
            elif self._incarnation:
                self._clock.advance_to(began)
