"""Decide when each message of a simulation arrives, if at all."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

from vicinal.broker.virtual import DEFAULT_DELAY
from vicinal.runner._virtual.link_faults import build_delivery_model

if TYPE_CHECKING:
    from collections.abc import Sequence

    from vicinal.broker._faults.virtual_links import LinkOutage
    from vicinal.topologies.faults import AnyEvent, FaultsSection

_SHORTEST_DELAY, _DELAY_SPREAD = DEFAULT_DELAY[0], DEFAULT_DELAY[1] - DEFAULT_DELAY[0]


class Links:
    """The delays and faults of all links.

    Each link draws its delays from one random stream and its faults from another. Removing one fault then
    changes little else, which shrinking relies on.

    Attributes:
        outages: the cuts and partitions that were made by hand.
        broker_down_until: the time before which every message is lost.
    """

    def __init__(self, seed: int, faults: FaultsSection, events: Sequence[AnyEvent]) -> None:
        self.outages: list[LinkOutage] = []
        self.broker_down_until = 0.0
        self._seed, self._slow = seed, faults.slow
        self.set_faults(faults, events)
        self._delay_streams: dict[tuple[str, str], random.Random] = {}
        self._fault_streams: dict[tuple[str, str], random.Random] = {}

    def set_faults(self, faults: FaultsSection, events: Sequence[AnyEvent]) -> None:
        """Apply these rates, cuts and partitions from now on."""
        faulty = faults.has_random_link_faults or any(event.kind in ("cut", "partition") for event in events)
        self._extra_delays = build_delivery_model(faults, events, base=(0.0, 0.0)) if faulty else None

    def sample_delays(self, sender: str, receiver: str, now: float) -> Sequence[float]:
        """Return the delay of each copy of a message that is sent now. A lost message has none."""
        link = (sender, receiver)
        stream = self._delay_streams.get(link)
        if stream is None:
            stream = self._delay_streams[link] = random.Random(f"delay {self._seed} {sender} {receiver}")
        delay = _SHORTEST_DELAY + _DELAY_SPREAD * stream.random()
        if self._slow:
            delay *= self._slow.get(sender, 1.0)
        delays = [delay]
        if self._extra_delays is not None:
            if link not in self._fault_streams:
                self._fault_streams[link] = random.Random(f"fault {self._seed} {sender} {receiver}")
            extras = self._extra_delays(self._fault_streams[link], sender, receiver, "", now)
            delays = [delay + extra for extra in extras]
        if now < self.broker_down_until or (
            self.outages and any(outage.blocks_link(sender, receiver) for outage in self.outages)
        ):
            return ()
        return delays
