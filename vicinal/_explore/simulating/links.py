"""Decide when each message of a simulation arrives, if at all."""

import random
from collections.abc import Sequence
from typing import TYPE_CHECKING

from vicinal.broker.virtual import DEFAULT_DELAY
from vicinal.topologies._networks.link_faults import build_delivery_model, build_link_queues
from vicinal.topologies._sections.fault_effects import Effect, has_effect

if TYPE_CHECKING:
    from vicinal.broker._faults.virtual_links import LinkOutage
    from vicinal.topologies.faults import AnyEvent, FaultsSection

INSTANT = 1e-9  # the length of a cut that loses only the messages of one instant
_SHORTEST_DELAY, LONGEST_DELAY = DEFAULT_DELAY  # of a healthy link


class _Streams(dict[tuple[str, str], random.Random]):
    """(sender, receiver) -> its generator, which is seeded when it is first needed, since that is slow."""

    def __init__(self, name: str) -> None:
        self._name = name

    def __missing__(self, link: tuple[str, str]) -> random.Random:
        stream = self[link] = random.Random(f"{self._name} {link[0]} {link[1]}")
        return stream


class Links:
    """The delays and faults of all links.

    Each link draws its delays from one random stream and its faults from another. Removing one fault then
    changes little else, which shrinking relies on.

    Attributes:
        queues: the queues of links with limited bandwidth, or None.
        outages: the cuts and partitions that were made by hand.
        broker_down_until: the time before which every message is lost.
        latest_healthy_delay: the delay that the latest message would have had without faults.
    """

    def __init__(self, seed: int, faults: FaultsSection, events: Sequence[AnyEvent]) -> None:
        self.outages: list[LinkOutage] = []
        self.broker_down_until = 0.0
        self.latest_healthy_delay = 0.0
        self._slow = faults.slow
        self.set_faults(faults, events)
        self._latency = faults.latency
        self._delay_streams = _Streams(f"delay {seed}")
        self._fault_streams = _Streams(f"fault {seed}")

    def set_faults(self, faults: FaultsSection, events: Sequence[AnyEvent]) -> None:
        """Apply these rates, cuts and partitions from now on."""
        self.queues = build_link_queues(faults)
        faulty = faults.has_random_link_faults or has_effect(events, Effect.BLOCKS_LINKS)
        self._extra_delays = build_delivery_model(faults, events, base=(0.0, 0.0)) if faulty else None

    def sample_delays(self, sender: str, receiver: str, now: float) -> Sequence[float]:
        """Return the delay of each copy of a message that is sent now. A lost message has none."""
        # Draw even for a message that is blocked, so that the outage does not change later delays.
        if (delay := self._latency) is None:
            share = self._delay_streams[sender, receiver].random()
            delay = _SHORTEST_DELAY + (LONGEST_DELAY - _SHORTEST_DELAY) * share
        if self._slow:
            delay *= self._slow.get(sender, 1.0)
        self.latest_healthy_delay = delay
        delays = [delay]
        if self._extra_delays is not None:
            extras = self._extra_delays(self._fault_streams[sender, receiver], sender, receiver, "", now)
            delays = [delay + extra for extra in extras]
        if now < self.broker_down_until:
            return ()
        if self.outages and any(outage.blocks_link(sender, receiver) for outage in self.outages):
            return ()
        return delays
