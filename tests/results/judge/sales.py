"""A user's auction of one item, and variants in which an agent's process departs."""

import gc
import os
import signal

from vicinal.broker.builtin_client import _MqttStreamProtocol
from vicinal.mechanisms import Allocation, Claims, DirectMechanism
from vicinal.node.consensus.flooding import set_flooding


class Sale(DirectMechanism[float]):
    """The highest bidder pays the second price, and a fee."""

    fee: float = 0.0

    def protocol(self, agent, value, routes):
        bids = yield from set_flooding(agent, (value,), routes.neighbours, routes.diameter)
        if agent != max(bids, key=bids.get):
            return Allocation([0.0])
        price = max((bid for other, (bid,) in bids.items() if other != agent), default=0.0)
        return Allocation([1.0], payment=price + self.fee)

    def utility(self, value, allocation):
        return value * allocation[0]

    def optimum(self, private):
        return {agent: [float(agent == max(private, key=private.get))] for agent in private}


class ClaimedSale(Sale):
    claims = Claims("feasibility", "individual-rationality")

    def is_feasible(self, private, allocation):
        return sum(amount for (amount,) in allocation.values()) <= 1


class SaleWithQuitter(Sale):
    """The process of a4 is told to leave, and the auction is repeated until it has."""

    def protocol(self, agent, value, routes):
        if agent == "a4":
            os.kill(os.getpid(), signal.SIGTERM)
        while "a4" in (yield from set_flooding(agent, (value,), routes.neighbours, routes.diameter)):
            pass
        return (yield from super().protocol(agent, value, routes))


class SaleWithDyingWinner(Sale):
    """The process of a4 is killed after its last message, before it can report."""

    def protocol(self, agent, value, routes):
        outcome = yield from super().protocol(agent, value, routes)
        if agent == "a4":
            for instance in gc.get_objects():
                if type(instance) is _MqttStreamProtocol:
                    instance.flush()  # the last message may still be queued
            os.kill(os.getpid(), signal.SIGKILL)
        return outcome
