"""A mechanism of a user, in which shading a bid pays."""

from vicinal.mechanisms import Allocation, DirectMechanism
from vicinal.node.consensus.extremes import maximum


class FirstPrice(DirectMechanism[float]):
    """The highest bidder wins and pays its bid."""

    def protocol(self, agent, bid, routes):
        (highest,) = yield from maximum((bid,), routes.diameter)
        return Allocation([1.0], payment=bid) if bid == highest else Allocation([0.0])

    def utility(self, own, allocation):
        return own * allocation[0]
