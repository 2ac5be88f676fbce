"""Mechanisms whose best lies follow from the declared type of their input."""

import enum
from typing import Annotated, Literal, TypedDict

from annotated_types import Interval

from benchmarks.random_game_rules import Duel
from tests.studies.deviate import textbook
from vicinal.mechanisms import Allocation, DirectMechanism


class Routes:
    """Braess's paradox: drivers get their travel time, and the bridge is always the fastest route."""

    def decide(self, agent, own, other):
        first = sum(route != "down" for route in (own, other)) / 2
        second = sum(route != "up" for route in (own, other)) / 2
        return Allocation([{"up": first + 1.1, "down": second + 1.1, "bridge": first + second}[own]])

    def utility(self, route, allocation):
        return -allocation[0]


class Braess(Routes, Duel[Literal["up", "down", "bridge"]]):
    pass


class BraessWithEnum(Routes, Duel[enum.Enum("Route", {route: route for route in ("up", "down", "bridge")})]):
    pass


class BraessWithText(Routes, Duel[str]):
    pass


class BraessWithoutBridge(Braess):
    def misreport(self, route, factor):
        return "up" if factor < 1 else "down"


class BrokenBridge(Braess):
    def require_valid(self, route):
        if route == "bridge":
            raise KeyError(route)


class EntryFee(Duel[float]):
    """Any positive report costs 5, and wins nothing."""

    def decide(self, agent, own, other):
        return Allocation([0.0], 5.0 * (own != 0))

    def utility(self, value, allocation):
        return 0.0


class FirstCannotLie(EntryFee):
    def decide(self, agent, own, other):
        if agent == "a" and own != 3:
            raise RuntimeError("a mistake in the protocol")
        return Allocation([0.0])


class PrizeAtTheBound(Duel[Annotated[float, Interval(ge=-7.5, lt=900)]]):
    def decide(self, agent, own, other):
        return Allocation([float(own == -7.5 if agent == "a" else own > 899.99)])

    def utility(self, value, allocation):
        return allocation[0]


class Pivotal(Duel[Annotated[float, Interval(ge=0, le=1e12)]]):
    """Clarke's mechanism for a project that costs 10. It finds the other's value by a subtraction."""

    def decide(self, agent, own, other):
        is_built = own + other >= 10
        return Allocation([float(is_built)], is_built * max(10 - (own + other - own), 0))

    def utility(self, value, allocation):
        return value * allocation[0]


class Order(TypedDict):
    side: Literal["buy", "sell"]
    price: float
    owner: str


class TradeReduction(DirectMechanism[Order]):
    """McAfee's double auction, in which truth is dominant if everybody knows who buys and who sells."""

    reduced: bool = True
    protocol = textbook.DoubleAuction.protocol
    utility = textbook.DoubleAuction.utility


class SellerByForm:
    """The seller gets 1. Every bidder gets nothing, whatever it bids."""

    def decide(self, agent, own, other):
        return Allocation([0.0], -float(own in (None, "seller", {"ask": 2.0}, [True, 2.0])))

    def utility(self, own, allocation):
        return 0.0


class Bid(TypedDict):
    bid: float


class Ask(TypedDict):
    ask: float


class SellerWithoutNumber(SellerByForm, Duel[float | Literal["seller"] | None]):
    pass


class SellerWithAsk(SellerByForm, Duel[Bid | Ask]):
    pass


class SellerInList(SellerByForm, Duel[list]):
    pass


class NeedsItsSeller(SellerByForm, Duel[float | None]):
    def decide(self, agent, own, other):
        if [own, other].count(None) != 1:
            raise ValueError("there must be one seller")
        return Allocation([0.0])


class BrokenPrices(SellerInList):
    def decide(self, agent, own, other):
        if own[1] != 2:
            raise RuntimeError("a mistake in the protocol")
        return Allocation([0.0])


class Ticket(TypedDict):
    student: bool


class Discount(Duel[Ticket]):
    def decide(self, agent, own, other):
        return Allocation([1.0], 1.0 if own["student"] else 2.0)

    def utility(self, ticket, allocation):
        return 3 * allocation[0]


class PrizeForY(DirectMechanism[list[Literal["x", "y"]]]):
    def protocol(self, agent, ranking, routes):
        yield from ()
        return Allocation([float(ranking[:1] == ["y"])])

    def utility(self, ranking, allocation):
        return allocation[0]


class Complements(Duel[dict[str, float]]):
    """An agent gets the smaller of its two numbers, up to 1000, and pays a quarter of their sum."""

    def decide(self, agent, own, other):
        return Allocation([min(*own.values(), 1000.0)], sum(own.values()) / 4)

    def utility(self, own, allocation):
        return allocation[0]


class DatedBid(TypedDict):
    bid: float
    nanoseconds: Annotated[int, Interval(ge=17 * 10**17, le=17 * 10**17)]


class FeeUnlessZero(Duel[DatedBid]):
    def decide(self, agent, own, other):
        return Allocation([0.0], 2.0 * (own["bid"] != 0))

    def utility(self, own, allocation):
        return 0.0


class PrizeForLeaving(Duel[Literal[1, 2] | Literal["out"]]):
    def decide(self, agent, own, other):
        return Allocation([0.0], -float(own == "out"))

    def utility(self, own, allocation):
        return 0.0
