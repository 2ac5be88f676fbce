"""Models of message delivery for the fault-injecting proxy: random loss, duplication, delay and
reordering.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from vicinal.broker._faults.packets import ClientIdentity

# The range of extra delay for a reordered packet, in seconds. It spans several rounds.
REORDER_DELAY_RANGE = (0.001, 0.02)

# A function that decides how the proxy delivers a packet. It takes a random generator (one per client and
# direction), the client, whether the packet goes to the broker, and the topic. It returns the delay of each
# delivered copy in seconds: no value for a loss, and two values for a duplicate.
ProxyDeliveryModel = Callable[[random.Random, ClientIdentity, bool, str], Sequence[float]]
NO_DELAY = (0.0,)


def deliver_immediately(rng: random.Random, client: ClientIdentity, up: bool, topic: str) -> Sequence[float]:
    """Deliver every message once and immediately."""
    return NO_DELAY


@dataclass(frozen=True, slots=True)
class RandomDelivery:
    """Fault probabilities that apply independently to each message.

    Attributes:
        loss: the probability that the message is dropped.
        duplicate: the probability that it arrives twice.
        reorder: the probability that it is held back while others overtake it.
        delay: the (low, high) range of each copy's delay in seconds, or None for no delay.
    """

    loss: float = 0.0
    duplicate: float = 0.0
    reorder: float = 0.0
    delay: tuple[float, float] | None = None

    def sample_delays(self, rng: random.Random) -> Sequence[float]:
        """Sample the delays of a message's delivered copies. An empty result is a loss."""
        if self.loss and rng.random() < self.loss:
            return ()
        copies = 1 + (self.duplicate > 0 and rng.random() < self.duplicate)
        if copies == 1 and self.delay is None and not self.reorder:
            return NO_DELAY
        return [self._sample_delay(rng) for _ in range(copies)]

    def _sample_delay(self, rng: random.Random) -> float:
        late = rng.uniform(*self.delay) if self.delay is not None else 0.0
        if self.reorder and rng.random() < self.reorder:
            late += rng.uniform(*REORDER_DELAY_RANGE)
        return late

    def sample_for_any_link(
        self, rng: random.Random, client: ClientIdentity, up: bool, topic: str
    ) -> Sequence[float]:
        """Sample the delivery delays of a message, using the same fault rates for every client and direction.
        Pass this method to the proxy as its delivery model.
        """
        return self.sample_delays(rng)
