"""Textbook mechanisms whose best lies are known. Agents learn all reports, and work out their parts."""

import itertools
import math

from vicinal.mechanisms import Allocation, Claims, DirectMechanism
from vicinal.node.consensus.flooding import set_flooding


def collect(agent, report, routes):
    return set_flooding(agent, report, routes.neighbours, routes.diameter, accepts=lambda value: True)


class Sealed(DirectMechanism[float]):
    def protocol(self, agent, report, routes):
        if report < 0:
            raise ValueError("a bid cannot be negative")
        reports = yield from collect(agent, report, routes)
        return self.decide(agent, reports)

    def decide(self, agent, reports):
        ranked = sorted(reports, key=lambda i: (reports[i], i), reverse=True)
        amount, payment = self.rule(ranked.index(agent), [reports[i] for i in ranked])
        return Allocation([amount], payment)

    def utility(self, value, allocation):
        return value * allocation[0]


class FirstPrice(Sealed):
    reserve: float = 0.0

    def rule(self, rank, bids):
        return (1, bids[0]) if rank == 0 and bids[0] >= self.reserve else (0, 0)


class EfficientFirstPrice(FirstPrice):
    """Promise efficiency, which fails if no bid reaches the reserve."""

    def optimum(self, values):
        return {i: [float(i == max(values, key=values.get))] for i in values}


class SecondPrice(Sealed):
    def rule(self, rank, bids):
        return (1, bids[1]) if rank == 0 else (0, 0)


class ThirdPrice(Sealed):
    def rule(self, rank, bids):
        return (1, bids[2]) if rank == 0 else (0, 0)


class AllPay(Sealed):
    def rule(self, rank, bids):
        return rank == 0, bids[rank]


class GeneralisedSecondPrice(Sealed):
    """Two slots with 200 and 180 clicks. A click costs the next bid."""

    def rule(self, rank, bids):
        return ((200, 180)[rank], (200, 180)[rank] * bids[rank + 1]) if rank < 2 else (0, 0)


class PostedPrice(Sealed):
    price: float = 5.0

    def rule(self, rank, bids):
        return (1, self.price) if bids[rank] >= self.price else (0, 0)


class Kelly(Sealed):
    """Divide one unit in proportion to the bids, which agents pay. The utility is value * log(share)."""

    def rule(self, rank, bids):
        return bids[rank] / math.fsum(bids), bids[rank]

    def utility(self, value, allocation):
        return value * math.log(allocation[0])


class ProportionalCostSharing(Sealed):
    """Build a public good if the reports cover its cost of 12, and share the cost in proportion to them."""

    def rule(self, rank, bids):
        return (1, 12 * bids[rank] / sum(bids)) if sum(bids) >= 12 else (0, 0)


class Pivotal(Sealed):
    """Clarke's tax for a public good with a cost of 12."""

    def rule(self, rank, bids):
        return (1, max(0, 12 - sum(bids) + bids[rank])) if sum(bids) >= 12 else (0, 0)


class MeanVote(Sealed):
    def rule(self, rank, peaks):
        return math.fsum(peaks) / len(peaks), 0

    def utility(self, peak, allocation):
        return -abs(peak - allocation[0])


class MedianVote(MeanVote):
    def rule(self, rank, peaks):
        return peaks[len(peaks) // 2], 0


class Facility(DirectMechanism[float]):
    """Place a facility on a line. An agent's cost is its distance."""

    rule: str = "mean"

    def protocol(self, agent, place, routes):
        places = sorted((yield from collect(agent, place, routes)).values())
        mean, midrange = math.fsum(places) / len(places), (places[0] + places[-1]) / 2
        return Allocation(
            [{"mean": mean, "midrange": midrange, "median": places[len(places) // 2]}[self.rule]]
        )

    def utility(self, place, allocation):
        return -abs(place - allocation[0])


class DoubleAuction(DirectMechanism[dict]):
    """Single units trade halfway between the last matched bid and ask. With ``reduced``, that pair does not
    trade and its two prices apply, which makes truth dominant (McAfee's trade reduction).
    """

    reduced: bool = False

    def protocol(self, agent, order, routes):
        own = (order["side"], order["price"])
        orders = yield from collect(agent, own, routes)
        bids = sorted(((price, i) for i, (side, price) in orders.items() if side == "buy"), reverse=True)
        asks = sorted((price, i) for i, (side, price) in orders.items() if side == "sell")
        pairs = [(bid, ask) for bid, ask in zip(bids, asks, strict=False) if bid[0] >= ask[0]]
        for (_, buyer), (_, seller) in pairs[: len(pairs) - self.reduced]:
            (bid, _), (ask, _) = pairs[-1]
            if agent == buyer:
                return Allocation([1], bid if self.reduced else (bid + ask) / 2)
            if agent == seller:
                return Allocation([-1], -ask if self.reduced else -(bid + ask) / 2)
        return Allocation([0])

    def utility(self, order, allocation):
        return order["price"] * allocation[0]


class UniformPrice(DirectMechanism[list[float]]):
    """Two units go to the highest bids, at the highest rejected bid. An input lists marginal values."""

    def protocol(self, agent, values, routes):
        lists = yield from collect(agent, values, routes)
        bids = sorted(((bid, i) for i, own in lists.items() for bid in own), reverse=True)
        units = sum(i == agent for _, i in bids[:2])
        return Allocation([units], units * bids[2][0])

    def utility(self, values, allocation):
        return sum(values[: round(allocation[0])])


class EqualShares(DirectMechanism[dict]):
    capacity: float = 1.0

    def protocol(self, agent, own, routes):
        yield from collect(agent, own, routes)
        return Allocation([self.capacity / len(routes.agents)])

    def utility(self, own, allocation):
        return own["theta"] * allocation[0] ** 2 + own["sigma"] * allocation[0]


class FallingBids(UniformPrice):
    """Like a real auction of several units, refuse bids that rise. Three units are sold."""

    def protocol(self, agent, values, routes):
        if min(values) < 0 or values != sorted(values, reverse=True):
            raise ValueError("bids must fall, and must not be negative")
        lists = yield from collect(agent, values, routes)
        bids = sorted(((bid, i) for i, own in lists.items() for bid in own), reverse=True)
        units = sum(i == agent for _, i in bids[:3])
        return Allocation([units], units * bids[3][0])


class PayAsBidInCents(DirectMechanism[list[int]]):
    """Three units go to the highest bids, which are paid. Ties go to the first agent."""

    def protocol(self, agent, values, routes):
        lists = yield from collect(agent, tuple(values), routes)
        winners = sorted((-bid, i) for i, own in lists.items() for bid in own)[:3]
        paid = [-bid for bid, i in winners if i == agent]
        return Allocation([len(paid)], sum(paid))

    def utility(self, values, allocation):
        return sum(values[: round(allocation[0])])


class FirstPriceInCents(DirectMechanism[int]):
    def protocol(self, agent, bid, routes):
        bids = yield from collect(agent, bid, routes)
        return Allocation([1], bid) if agent == max(sorted(bids), key=bids.get) else Allocation([0])

    def utility(self, value, allocation):
        return value * allocation[0]


class Borda(DirectMechanism[list]):
    """An input ranks the candidates, best first. The allocation is the winner's place in sorted order."""

    def protocol(self, agent, ranking, routes):
        ballots = yield from collect(agent, tuple(ranking), routes)
        places = [sum(ballot.index(name) for ballot in ballots.values()) for name in sorted(ranking)]
        return Allocation([places.index(min(places))])

    def utility(self, ranking, allocation):
        return -ranking.index(sorted(ranking)[round(allocation[0])])


class SerialDictatorship(DirectMechanism[list[float]]):
    """Agents take their best free item in turn. Nobody pays, and the outcome is Pareto efficient."""

    claims = Claims("pareto-efficiency")

    def protocol(self, agent, scores, routes):
        reports = yield from collect(agent, tuple(scores), routes)
        free, taken = list(range(len(scores))), {}
        for i in sorted(reports):
            taken[i] = max(free, key=reports[i].__getitem__)
            free.remove(taken[i])
        return Allocation([float(k == taken[agent]) for k in range(len(scores))])

    def utility(self, scores, allocation):
        return sum(score * x for score, x in zip(scores, allocation, strict=True))

    def optimum(self, inputs):
        orders = itertools.permutations(range(len(inputs)))
        best = max(orders, key=lambda order: sum(inputs[i][k] for i, k in zip(inputs, order, strict=True)))
        return {
            i: [float(k == item) for k in range(len(inputs))] for i, item in zip(inputs, best, strict=True)
        }
