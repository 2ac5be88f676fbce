"""Serve an owner's MQTT topics: receive inputs and acknowledgements, and publish the agent's state."""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from vicinal._standing.service import owner_messages
from vicinal.broker.transport import Will

if TYPE_CHECKING:
    from vicinal._standing.member.decision import Decision
    from vicinal._standing.member.schedule import Schedule
    from vicinal._standing.topics import MemberTopics
    from vicinal.node._process.connection import ReconnectingConnection

ONLINE, OFFLINE = b"online", b"offline"
# The agent processes at most one input message in this many seconds.
_INPUT_PAUSE = 0.05
# It queues up to this many input messages, and drops the oldest when the queue is full.
_BACKLOG = 4
# The device's usage limit is recomputed at least this often, in seconds. This bounds how long the published
# limit can be wrong after the system clock jumps.
_CLOCK_CHECK_SECONDS = 1.0


class OwnerTopics:
    """The handler of the MQTT topics through which an agent communicates with its owner.

    Args:
        topics: the names of the topics.
        connection: the connection to the broker that the owner uses, or None if no broker may carry them.
        set_input: applies an input, and raises ValueError if it is invalid.
        acknowledge: called with the payload of each acknowledgement.
    """

    def __init__(
        self,
        topics: MemberTopics,
        connection: ReconnectingConnection | None,
        set_input: Callable[[Mapping[str, object]], object],
        acknowledge: Callable[[bytes], None],
    ) -> None:
        self._topics, self._connection = topics, connection
        self._set_input, self._acknowledge = set_input, acknowledge
        self.subscriptions = (*topics.from_owner, topics.availability)
        if connection is not None:
            connection.will = Will(topics.availability, OFFLINE)
        self._retained: dict[str, bytes] = {}
        self._inputs: deque[bytes] = deque(maxlen=_BACKLOG)
        self._input_arrived = asyncio.Event()
        self._skipped = self._asked = self._answered = 0
        self._schedule: Schedule | None = None
        self._limit_timer: asyncio.TimerHandle | None = None
        self._online = False
        # The first input after connecting may be a retained message that the agent has already applied.
        # ``input_may_repeat`` is true while that input is being passed to ``set_input``.
        self._awaits_first_input, self.input_may_repeat = True, False

    def disconnect(self) -> None:
        """Stop publishing for good. The connection itself stays open."""
        if self._connection is not None:
            self._connection.will = None
        self._connection = None

    def deliver(self, topic: str, payload: bytes) -> None:
        """Handle a message on one of ``subscriptions``."""
        if topic == self._topics.set_input:
            self._skipped += len(self._inputs) == _BACKLOG
            self._inputs.append(payload)
            self._input_arrived.set()
        elif topic == self._topics.acknowledgement:
            self._acknowledge(payload)
        elif payload == OFFLINE and self._online:
            # The broker published the last will ("offline") of an earlier connection after the agent had
            # reconnected. Announce again that the agent is online.
            self._publish(self._topics.availability, ONLINE, retain=True)

    async def process_inputs(self) -> None:
        """Apply the received inputs at a limited rate, until cancelled."""
        while True:
            await self._input_arrived.wait()
            while self._inputs:
                self.input_may_repeat, self._awaits_first_input = self._awaits_first_input, False
                try:
                    self._set_input(owner_messages.parse_input(self._inputs.popleft()))
                except ValueError as error:
                    self.make_input_replier()(accepted=False, error=str(error)[:500])
                self.input_may_repeat = False
                await asyncio.sleep(_INPUT_PAUSE)
            self._input_arrived.clear()

    def publish_all(self) -> None:
        """Publish the whole state after connecting, since a restarted broker may have lost it."""
        for topic, payload in self._retained.items():
            self._publish(topic, payload, retain=True)
        self._online = self._awaits_first_input = True
        self._publish(self._topics.availability, ONLINE, retain=True)

    def make_input_replier(self) -> Callable[..., None]:
        """Return a function that publishes the reply to the owner's newest input. The function takes the
        reply's fields as keyword arguments.

        A valid input is answered only once it is on disk. That answer must not replace one to a later input.
        """
        self._asked = position = self._asked + 1

        def answer(**fields: object) -> None:
            if position > self._answered:
                self._answered = position
                self._publish_retained(self._topics.input, {**fields, "skipped": self._skipped})

        return answer

    def publish_problems(self, problems: Mapping[str, str]) -> None:
        """Publish the agent's current problems."""
        self._publish_retained(self._topics.problems, {"problems": dict(problems)})

    def publish_decision(self, decision: Decision) -> None:
        """Publish a decision as a retained message. A decision that was confirmed late is published
        without the retain flag, so that it cannot replace a newer one.
        """
        data = owner_messages.decision_to_json(decision)
        if decision.late:
            self._publish(self._topics.decision, owner_messages.encode_versioned_json(data))
        else:
            self._publish_retained(self._topics.decision, data)
        if self._online:
            # Repeat the "online" message. On NATS, a client that subscribes while a retained message is being
            # stored never receives that message.
            self._publish(self._topics.availability, ONLINE, retain=True)

    def publish_schedule(self, schedule: Schedule) -> None:
        """Publish a schedule of usage limits. From then on, also publish the current limit whenever it
        changes.
        """
        self._publish_retained(self._topics.schedule, owner_messages.schedule_to_json(schedule))
        self._schedule = schedule
        self._track_current_limit(schedule)

    def close(self) -> None:
        """Publish the lowest usage limit in the rest of the schedule, and announce that the agent is
        offline. That limit remains safe for the device after the agent has stopped.
        """
        if self._limit_timer is not None:
            self._limit_timer.cancel()
        if self._schedule is not None:
            now = time.time()
            later = (limit for start, limit in self._schedule.steps if start > now)
            self._publish_limit(tuple(map(min, zip(self._schedule.limit_at(now), *later, strict=True))))
        self._online = False
        self._publish(self._topics.availability, OFFLINE, retain=True)

    def _track_current_limit(self, schedule: Schedule) -> None:
        """Publish the schedule's current limit, and set a timer for the next change of that limit."""
        if self._limit_timer is not None:
            self._limit_timer.cancel()
        now = time.time()
        self._publish_limit(schedule.limit_at(now))
        delay = min(max(schedule.next_change(now) - now, 0.001), _CLOCK_CHECK_SECONDS)
        self._limit_timer = asyncio.get_running_loop().call_later(delay, self._track_current_limit, schedule)

    def _publish_limit(self, limit: tuple[float, ...]) -> None:
        # Publish the limit only if it has changed, because some chargers write every limit that they receive
        # to flash memory.
        if owner_messages.encode_versioned_json(
            value := owner_messages.vector_to_json(limit)
        ) != self._retained.get(self._topics.limit):
            self._publish_retained(self._topics.limit, value)

    def _publish(self, topic: str, payload: bytes, *, retain: bool = False) -> None:
        if self._connection is not None:
            self._connection.publish(topic, payload, retain=retain)

    def _publish_retained(self, topic: str, data: object) -> None:
        self._retained[topic] = payload = owner_messages.encode_versioned_json(data)
        self._publish(topic, payload, retain=True)
