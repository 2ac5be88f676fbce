"""The one-class mechanisms of the games in ``random_games``. Each is played by two neighbours."""

import math
from typing import TYPE_CHECKING, Annotated, Any, ClassVar, Literal, TypedDict

from annotated_types import Interval

from vicinal.mechanisms import Allocation, Claims, DirectMechanism
from vicinal.node.consensus.flooding import set_flooding

if TYPE_CHECKING:
    from collections.abc import Generator, Sequence

    from vicinal.node.protocol import Heard, Routes, Say

# The price in a market without supply.
DEMAND = 100.0
BUDGET = 10.0
# The seller's own bid on each good. Without it, there is no best reply to a bid of 0.
RESERVE = 0.5


class Duel[T](DirectMechanism[T]):
    """Two agents exchange their reports, and each works out its own outcome."""

    claims = Claims()

    def protocol(self, agent: str, private: T, routes: Routes) -> Generator[Say, Heard, Allocation]:
        self.require_valid(private)
        reports = yield from set_flooding(agent, (private,), routes.neighbours, 1, accepts=lambda _: True)
        ((other,),) = (report for i, report in reports.items() if i != agent)
        return self.decide(agent, private, other)

    def require_valid(self, report: T) -> None:
        """Raise ``ValueError`` for an impossible report."""

    def decide(self, agent: str, own: T, other: Any) -> Allocation:
        raise NotImplementedError


class TableGame[T](Duel[T]):
    """An agent gets ``tables[agent][own action][other's action]``."""

    ACTIONS: ClassVar[list[Any]]
    tables: dict[str, list[list[float]]]

    def decide(self, agent: str, own: T, other: Any) -> Allocation:
        return Allocation([self.tables[agent][self.ACTIONS.index(own)][self.ACTIONS.index(other)]])

    def utility(self, private: T, allocation: Sequence[float]) -> float:
        return allocation[0]


class WordGame(TableGame[Literal["north", "east", "south", "west"]]):
    ACTIONS: ClassVar[list[Any]] = ["north", "east", "south", "west"]


class NumberGame(TableGame[Annotated[int, Interval(ge=-3, le=8)]]):
    ACTIONS: ClassVar[list[Any]] = list(range(-3, 9))


class Trip(TypedDict):
    by: Literal["bus", "car", "foot"]
    early: bool


class RecordGame(TableGame[Trip]):
    ACTIONS: ClassVar[list[Any]] = [
        {"by": by, "early": early} for by in ("bus", "car", "foot") for early in (False, True)
    ]


class Cournot(Duel[list[float]]):
    """An input has the unit cost in each market, and a report the quantities. A served market has a fee."""

    fixed_cost: float = 0.0

    def require_valid(self, report: list[float]) -> None:
        if min(report) < 0:
            raise ValueError("a quantity cannot be negative")

    def decide(self, agent: str, own: list[float], other: Any) -> Allocation:
        revenue = math.fsum(x * max(DEMAND - x - y, 0) for x, y in zip(own, other, strict=True))
        return Allocation(own, self.fixed_cost * sum(x > 0 for x in own) - revenue)

    def utility(self, private: list[float], allocation: Sequence[float]) -> float:
        return -math.fsum(cost * x for cost, x in zip(private, allocation, strict=True))


class TradingPost(Duel[list[float]]):
    """Each good is shared in proportion to the bids on it, which are paid in tokens from a budget."""

    prices: list[float]
    power: float = 1.0
    fee: float = 0.0

    def require_valid(self, report: list[float]) -> None:
        if min(report) < 0:
            raise ValueError("a bid cannot be negative")
        if (
            math.fsum(price * x**self.power for price, x in zip(self.prices, report, strict=True))
            > BUDGET + 1e-9
        ):
            raise ValueError("the bids exceed the budget")

    def decide(self, agent: str, own: list[float], other: Any) -> Allocation:
        shares = [x / (x + y + RESERVE) for x, y in zip(own, other, strict=True)]
        return Allocation(shares, self.fee * sum(x > 0 for x in own))

    def utility(self, private: list[float], allocation: Sequence[float]) -> float:
        return math.fsum(value * share for value, share in zip(private, allocation, strict=True))
