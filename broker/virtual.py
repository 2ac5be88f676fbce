"""A seeded in-memory broker in virtual time, with topics, retained messages and last wills.

Each delivery has an independent random delay, so messages can be reordered. Time jumps from event to event.
The same seed and the same inputs give the same deliveries at the same times.
"""

import heapq
import random
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING

from vicinal.errors import VicinalError

if TYPE_CHECKING:
    from vicinal.broker.transport import OnMessage, Will

# A delivery model, the hook for link faults. It returns the delay of each delivered copy in virtual seconds:
# an empty sequence is a loss, and two values are a duplicate.
type Fate = Callable[[random.Random, str, str, str, float], Sequence[float]]

DEFAULT_DELAY = (0.0005, 0.02)


def uniform_delay(low: float = DEFAULT_DELAY[0], high: float = DEFAULT_DELAY[1]) -> Fate:
    """Return a model that delivers each message once, after a uniform delay in [low, high] virtual seconds.

    Raises:
        ValueError: unless 0 <= low <= high.
    """
    if not 0 <= low <= high:
        raise ValueError(f"expected 0 <= low <= high, got [{low}, {high}]")

    def sample_delays(rng: random.Random, src: str, dst: str, topic: str, now: float) -> Sequence[float]:
        return (low + (high - low) * rng.random(),)  # `rng.uniform`, without its call

    return sample_delays


class Stalled(VicinalError):
    """A simulation cannot reach its goal: no events remain, time ran out, or an agent is blocked."""


class VirtualNetwork:
    """A simulated broker and its network links.

    Args:
        seed: the seed for all delays.
        fate: the delivery model, called with (random generator, sender, receiver, topic, now).
    Attributes:
        measure_wait: if set, returns the seconds that a payload waits for its link, before its delay begins.
            It is called with (sender, receiver, topic, payload, whether a copy will arrive).
        now: virtual seconds since the start.
        delivered: the number of messages delivered to clients.
    """

    def __init__(self, seed: int, fate: Fate | None = None) -> None:
        self.now = 0.0
        self.delivered = 0
        self.measure_wait: Callable[[str, str, str, bytes, bool], float] | None = None
        self._rng = random.Random(seed)
        self._delivery_model = fate if fate is not None else uniform_delay()
        self._events: list[tuple[float, int, Callable[[], None]]] = []
        self._order = 0
        self._exact: dict[str, list[VirtualClient]] = {}
        self._filters: list[tuple[list[str], VirtualClient]] = []
        self._retained: dict[str, tuple[str, bytes]] = {}

    def clock(self) -> float:
        """Return the virtual time. This method can stand in for ``time.monotonic``."""
        return self.now

    def connect(self, name: str, on_message: OnMessage, will: Will | None = None) -> VirtualClient:
        """Connect and return a new client with this name."""
        return VirtualClient(self, name, on_message, will)

    def call_later(self, delay: float, action: Callable[[], None]) -> None:
        """Run ``action`` after ``delay`` >= 0 virtual seconds. Ties run in the order of scheduling."""
        heapq.heappush(self._events, (self.now + delay, self._order, action))
        self._order += 1

    def run(self, until: Callable[[], bool], limit: float) -> None:
        """Process events until ``until()`` holds.

        Raises:
            Stalled: if no events remain or virtual time passes ``limit``.
        """
        while not until():
            if not self._events:
                raise Stalled(f"no events are left at {self.now:.3f} s")
            due, _, action = heapq.heappop(self._events)
            if due > limit:
                raise Stalled(f"not done within {limit:g} virtual seconds")
            self.now = due
            action()

    def forget(self) -> None:
        """Drop all retained messages, like a broker that has lost its saved data."""
        self._retained.clear()

    # Operations called by VirtualClient

    def _publish(self, src: str, topic: str, payload: bytes, retain: bool) -> None:
        if retain:
            if payload:
                self._retained[topic] = (src, payload)
            else:
                self._retained.pop(topic, None)
        for client in self._subscribers(topic) if self._filters else self._exact.get(topic, ()):
            self._send(src, client, topic, payload)

    def _send(self, src: str, client: VirtualClient, topic: str, payload: bytes) -> None:
        delays = self._delivery_model(self._rng, src, client.name, topic, self.now)
        if self.measure_wait is not None:
            wait = self.measure_wait(src, client.name, topic, payload, bool(delays))
            delays = [wait + delay for delay in delays]
        for delay in delays:
            self.call_later(delay, partial(self._deliver, client, topic, payload))

    def _deliver(self, client: VirtualClient, topic: str, payload: bytes) -> None:
        if client.connected:
            self.delivered += 1
            client.on_message(topic, payload)

    def _subscribers(self, topic: str) -> Iterable[VirtualClient]:
        levels = topic.split("/")
        matching = [client for pattern, client in self._filters if _matches_topic_filter(pattern, levels)]
        return dict.fromkeys([*self._exact.get(topic, ()), *matching])

    def _subscribe(self, client: VirtualClient, topics: Sequence[str]) -> None:
        for topic in topics:
            pattern = topic.split("/")
            if "+" in pattern or "#" in pattern:
                self._filters.append((pattern, client))
                matching = [t for t in self._retained if _matches_topic_filter(pattern, t.split("/"))]
            else:
                readers = self._exact.setdefault(topic, [])
                if client not in readers:
                    readers.append(client)
                matching = [topic] if topic in self._retained else []
            for t in matching:
                src, payload = self._retained[t]
                self._send(src, client, t, payload)

    def _disconnect(self, client: VirtualClient) -> None:
        for readers in self._exact.values():
            if client in readers:
                readers.remove(client)
        self._filters = [(pattern, other) for pattern, other in self._filters if other is not client]


class VirtualClient:
    """One client of a virtual network.

    Attributes:
        name: the client's name in the delivery model.
        on_message: called with (topic, payload).
        connected: whether the client still receives messages.
    """

    def __init__(self, network: VirtualNetwork, name: str, on_message: OnMessage, will: Will | None) -> None:
        self.name = name
        self.on_message = on_message
        self.will = will
        self.connected = True
        self._network = network

    def subscribe(self, topics: Sequence[str]) -> None:
        """Subscribe to topics or filters. Retained messages arrive after the usual delay."""
        self._network._subscribe(self, topics)

    def publish(self, topic: str, payload: bytes, *, retain: bool = False) -> None:
        """Send a message to the topic's subscribers. Do nothing if this client is disconnected."""
        if self.connected:
            self._network._publish(self.name, topic, payload, retain)

    def close(self) -> None:
        """Disconnect cleanly, without publishing the last will."""
        if self.connected:
            self.connected = False
            self._network._disconnect(self)

    def abort(self) -> None:
        """Disconnect abruptly, which publishes the last will as a retained message."""
        if self.connected:
            self.close()
            if self.will is not None:
                self._network._publish(self.name, self.will.topic, self.will.payload, retain=True)


def _matches_topic_filter(pattern: Sequence[str], levels: Sequence[str]) -> bool:
    for k, level in enumerate(pattern):
        if level == "#":
            return True
        if k >= len(levels) or level not in ("+", levels[k]):
            return False
    return len(pattern) == len(levels)
