"""Games from textbooks as one-class mechanisms, with their equilibria in closed form."""

import math
from typing import TYPE_CHECKING

from vicinal.mechanisms import Allocation, Claims, DirectMechanism
from vicinal.node.consensus.flooding import set_flooding

if TYPE_CHECKING:
    from collections.abc import Generator, Mapping, Sequence

    from vicinal.interface.game import Amounts
    from vicinal.node.protocol import Heard, Routes, Say


class SealedReports(DirectMechanism[float]):
    """Every agent learns all reports, and works out its own amount and payment."""

    claims = Claims()

    def protocol(self, agent: str, private: float, routes: Routes) -> Generator[Say, Heard, Allocation]:
        heard = yield from set_flooding(agent, (private,), routes.neighbours, routes.diameter)
        amount, payment = self.decide(agent, {i: report[0] for i, report in heard.items()})
        return Allocation([amount], payment)

    def decide(self, agent: str, reports: Mapping[str, float]) -> tuple[float, float]:
        raise NotImplementedError

    def utility(self, private: float, allocation: Sequence[float]) -> float:
        return private * allocation[0]

    def optimum(self, private: Mapping[str, float]) -> Amounts | None:
        keenest = max(private, key=private.__getitem__)
        return {i: [float(i == keenest)] for i in private}


class Kelly(SealedReports):
    """One unit is divided in proportion to the bids, which the agents pay."""

    def decide(self, agent: str, reports: Mapping[str, float]) -> tuple[float, float]:
        return reports[agent] / math.fsum(reports.values()), reports[agent]


def solve_kelly(values: Sequence[float]) -> list[float]:
    """Return the equilibrium bids for linear utilities. With the total S, an agent bids S (1 - S / value), or
    nothing if its value is below S.
    """
    active = sorted(values)
    while (total := (len(active) - 1) / math.fsum(1 / value for value in active)) > active[0]:
        active.pop(0)
    return [max(0.0, total * (1 - total / value)) for value in values]


class Tullock(SealedReports):
    """A contest: the chance to win is proportional to a power of the effort, which is lost in any case."""

    power: float = 0.5

    def decide(self, agent: str, reports: Mapping[str, float]) -> tuple[float, float]:
        return reports[agent] ** self.power / math.fsum(x**self.power for x in reports.values()), reports[
            agent
        ]


def solve_tullock(values: Sequence[float], power: float) -> list[float]:
    """Return the equilibrium efforts of two agents."""
    first, second = (value**power for value in values)
    return [power * value * first * second / (first + second) ** 2 for value in values]


class AverageCost(SealedReports):
    """Agents report demands, and pay for a total Q with the cost Q^2 / 2 in proportion to them."""

    def decide(self, agent: str, reports: Mapping[str, float]) -> tuple[float, float]:
        return reports[agent], reports[agent] * math.fsum(reports.values()) / 2

    def allocation_cost(self, allocation: Amounts) -> float:
        return math.fsum(row[0] for row in allocation.values()) ** 2 / 2

    def optimum(self, private: Mapping[str, float]) -> Amounts | None:
        keenest = max(private, key=private.__getitem__)
        return {i: [value if i == keenest else 0.0] for i, value in private.items()}


def solve_average_cost(values: Sequence[float]) -> list[float]:
    """Return the equilibrium demands, if all are positive. Each satisfies value = (Q + demand) / 2."""
    total = 2 * math.fsum(values) / (len(values) + 1)
    return [2 * value - total for value in values]


class SerialCost(AverageCost):
    """Each step in the sorted demands costs as if all who want more took it, and is split among them."""

    def decide(self, agent: str, reports: Mapping[str, float]) -> tuple[float, float]:
        payment = 0.0
        covered = 0.0
        for rank, demand in enumerate(sorted(x for x in reports.values() if x <= reports[agent])):
            cost = math.fsum(min(x, demand) for x in reports.values()) ** 2 / 2
            payment += (cost - covered) / (len(reports) - rank)
            covered = cost
        return reports[agent], payment


def solve_serial_cost(values: Sequence[float]) -> list[float]:
    """Return the equilibrium demands for rising values. An agent's value equals the marginal cost if nobody
    took more than it does.
    """
    demands: list[float] = []
    for rank, value in enumerate(values):
        demands.append((value - math.fsum(demands)) / (len(values) - rank))
    return demands
