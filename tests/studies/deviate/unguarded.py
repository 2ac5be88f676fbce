"""Mechanisms that do not expect every false input, and variants for the conformance kit."""

import signal
import sys

import numpy as np

from tests.studies.deviate import textbook
from vicinal.mechanisms import Allocation, DirectMechanism, Say


class Packs(DirectMechanism[float]):
    """An agent gets as many packs of its size as fit into 10. The loop is endless for a negative size."""

    def protocol(self, agent, size, routes):
        yield Say(size, kind="size")
        amount = 0.0
        while amount + size <= 10:
            amount += size
        return Allocation([amount])

    def utility(self, size, allocation):
        return allocation[0]


class Exits(DirectMechanism[float]):
    """Everybody gets one unit. A report above 20 ends the program."""

    def protocol(self, agent, value, routes):
        if value > 20:
            self.end_program()
        yield Say(value, kind="value")
        return Allocation([1.0])

    def end_program(self):
        sys.exit("too large")

    def utility(self, value, allocation):
        return value * allocation[0]


class Terminated(Exits):
    def end_program(self):
        signal.raise_signal(signal.SIGTERM)


class Shares(textbook.ProportionalCostSharing):
    """Accept negative reports."""

    def protocol(self, agent, report, routes):
        return self.decide(agent, (yield from textbook.collect(agent, report, routes)))


class FragileOptimum(textbook.FallingBids):
    def optimum(self, inputs):
        return {}["no such key"] if inputs["a"][-1] == 0 else None


class FixedCents(textbook.FirstPriceInCents):
    def misreport(self, private, factor):
        return private


class RoomAuction(DirectMechanism[dict]):
    """Each room is sold at the second price. It is public which room an agent needs."""

    def protocol(self, agent, own, routes):
        reports = yield from textbook.collect(agent, (str(own["room"]), own["value"]), routes)
        price = max(
            (bid for i, (room, bid) in reports.items() if i != agent and room == str(own["room"])), default=0
        )
        return Allocation([1.0], price) if own["value"] > price else Allocation([0.0])

    def utility(self, own, allocation):
        return own["value"] * allocation[0]


class ArrayBids(textbook.UniformPrice):
    def protocol(self, agent, bids, routes):
        return super().protocol(agent, [float(bid) for bid in bids], routes)

    def misreport(self, private, factor):
        return np.array(private) * max(factor, 1.0)


class DictatorshipWithFee(textbook.SerialDictatorship):
    def protocol(self, agent, scores, routes):
        taken = yield from super().protocol(agent, scores, routes)
        return Allocation(taken.allocation, 1.0)


class MatchingPennies(DirectMechanism[bool]):
    """Agent a wins if both report the same side, and b otherwise. There is no pure equilibrium."""

    def protocol(self, agent, side, routes):
        sides = yield from textbook.collect(agent, side, routes)
        return Allocation([float((sides["a"] == sides["b"]) == (agent == "a"))])

    def utility(self, side, allocation):
        return allocation[0]


class HighestNumberWins(textbook.Sealed):
    """An agent gets the amount by which it reports more than the other."""

    def rule(self, rank, bids):
        return bids[rank] - bids[1 - rank], 0


class OnlyTheTruth(textbook.SecondPrice):
    def rule(self, rank, bids):
        if bids != [10.0, 6.0]:
            raise ValueError("not the true bids")
        return super().rule(rank, bids)
