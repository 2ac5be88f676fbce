"""The type of function that decides how the fault-injecting proxy delivers a packet."""

import random
from collections.abc import Callable, Sequence

from vicinal.broker._faults.packets import ClientIdentity

# A function that decides how the proxy delivers a packet. It takes a random generator (one per client and
# direction), the client, whether the packet goes to the broker, and the topic. It returns the delay of each
# delivered copy in seconds: no value for a loss, and two values for a duplicate.
type ProxyDeliveryModel = Callable[[random.Random, ClientIdentity, bool, str], Sequence[float]]
NO_DELAY = (0.0,)


def deliver_immediately(rng: random.Random, client: ClientIdentity, up: bool, topic: str) -> Sequence[float]:
    """Deliver every message once and immediately."""
    return NO_DELAY
