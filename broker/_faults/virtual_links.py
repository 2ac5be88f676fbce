"""Fault rates and outages of links, and the delivery model that applies them to the virtual network.

``FaultyLinks`` drops, duplicates, delays, reorders and blocks messages. It is stateless and depends only on
its arguments (random generator, src, dst, topic, now), so a seed reproduces a run.
"""

import math
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Protocol

from vicinal.broker.virtual import DEFAULT_DELAY

if TYPE_CHECKING:
    import random

    Link = tuple[str, str]

# The longest extra delay of a reordered message, in seconds. This is long enough for retransmissions and
# later messages to overtake it.
REORDER_DELAY = 0.5
# The range of that delay over a real broker, where it spans several rounds.
REORDER_DELAY_RANGE = (0.001, 0.02)


class MeanDelay(Protocol):
    """An exponential distribution of delays."""

    @property
    def exponential(self) -> float:
        """The mean, in seconds."""


def _draw_delay(delay: tuple[float, float] | MeanDelay, rng: random.Random) -> float:
    if isinstance(delay, (tuple, list)):
        return rng.uniform(*delay) if delay[1] else 0.0
    return delay.exponential * rng.expovariate(1.0)


@dataclass(frozen=True, slots=True)
class LinkFaultRates:
    """The fault probabilities for each delivery on a link.

    Attributes:
        loss: the probability that the message is dropped.
        duplicate: the probability that it arrives twice, with independent delays.
        reorder: the probability that it is held back while others overtake it.
        delay: the (low, high) range of extra delay in seconds, its distribution, or None for no delay.
    """

    loss: float = 0.0
    duplicate: float = 0.0
    reorder: float = 0.0
    delay: tuple[float, float] | MeanDelay | None = None

    def with_overrides(self, **others: float | tuple[float, float] | MeanDelay | None) -> LinkFaultRates:
        """Return a copy with the given fault rates replaced. A rate passed as None keeps its
        current value.
        """
        return replace(self, **{key: value for key, value in others.items() if value is not None})  # type: ignore[arg-type]

    def sample_delays(
        self,
        rng: random.Random,
        base: tuple[float, float] | None = None,
        held_back: tuple[float, float] = REORDER_DELAY_RANGE,
    ) -> list[float]:
        """Return the delay of each delivered copy of a message. A lost message has none.

        ``base`` is the range of the healthy network's delay, and ``held_back`` that of a reordered message.
        """
        if self.loss and rng.random() < self.loss:
            return []
        delays = []
        for _ in range(2 if self.duplicate and rng.random() < self.duplicate else 1):
            delay = rng.uniform(*base) if base else 0.0
            if self.delay:
                delay += _draw_delay(self.delay, rng)
            if self.reorder and rng.random() < self.reorder:
                delay += rng.uniform(*held_back)
            delays.append(delay)
        return delays


@dataclass(frozen=True, slots=True)
class LinkOutage:
    """A link cut or network partition that lasts for a time interval.

    Attributes:
        start, end: the outage lasts while start <= now < end, in seconds.
        links: the directed (src, dst) links that are cut.
        side: client -> group number; messages between groups are blocked. Unlisted clients form group -1.
            Empty if there is no partition.
    """

    start: float
    end: float
    links: Collection[Link] = frozenset()
    side: Mapping[str, int] = field(default_factory=dict)

    def __post_init__(self) -> None:
        if isinstance(self.links, Iterator):
            object.__setattr__(self, "links", frozenset(self.links))

    def blocks_link(self, src: str, dst: str) -> bool:
        """Return whether messages from ``src`` to ``dst`` are blocked."""
        return (src, dst) in self.links or (
            bool(self.side) and self.side.get(src, -1) != self.side.get(dst, -1)
        )


class FaultyLinks:
    """A delivery model with random link faults and scheduled cuts and partitions.

    Args:
        rates: the default fault rates of all links.
        by_link: (src, dst) -> the rates of that link.
        slow: client -> the factor on the delay of its outgoing messages.
        barriers: the cuts and partitions.
        until: the time at which random faults end. Slow clients and barriers are not affected.
        base: the (low, high) delay of the healthy network, in seconds.
    Attributes:
        slowest: the longest possible delay after the random faults have ended, in seconds.
    """

    def __init__(
        self,
        rates: LinkFaultRates,
        by_link: Mapping[Link, LinkFaultRates] | None = None,
        slow: Mapping[str, float] | None = None,
        barriers: Iterable[LinkOutage] = (),
        until: float = math.inf,
        base: tuple[float, float] = DEFAULT_DELAY,
    ) -> None:
        self._rates = rates
        self._by_link = dict(by_link or {})
        self._slow = dict(slow or {})
        self._outages = tuple(barriers)
        self._until = until
        self._base = base
        # The time from the start of the first link cut or partition to the end of the last one. Most messages
        # are sent outside this span, so they need not be checked against each cut and partition.
        self._outage_span = (
            min((outage.start for outage in self._outages), default=math.inf),
            max((outage.end for outage in self._outages), default=-math.inf),
        )
        self.slowest = base[1] * max(self._slow.values(), default=1.0)

    def __call__(self, rng: random.Random, src: str, dst: str, topic: str, now: float) -> Sequence[float]:
        """Return the delay of each delivered copy. An empty result means that the message is lost."""
        if (
            self._outage_span[0] <= now < self._outage_span[1]
            and src != dst  # the echo of an agent's own message crosses no link
            and any(
                outage.start <= now < outage.end and outage.blocks_link(src, dst) for outage in self._outages
            )
        ):
            return ()
        slowdown = self._slow.get(src, 1.0)
        if now >= self._until:
            return (slowdown * rng.uniform(*self._base),)
        rates = self._by_link.get((src, dst), self._rates) if self._by_link else self._rates
        delays = rates.sample_delays(rng, self._base, (0.0, REORDER_DELAY))
        return delays if slowdown == 1.0 else [slowdown * delay for delay in delays]
