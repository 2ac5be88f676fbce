"""Mechanisms with claims and record inputs, and a learning dynamic with a parameter."""

from dataclasses import dataclass
from typing import Literal, NotRequired, TypedDict

from vicinal.interface.learning import Cournot
from vicinal.mechanisms import Allocation, Claims, DirectMechanism, OutcomeSpec, Say, measured


def gather(agent, value, routes):
    known = {agent: value}
    for _ in range(routes.diameter):
        heard = yield Say(tuple(sorted(known.items())), kind="values")
        known |= dict(pair for pairs in heard.messages.values() for pair in pairs)
    return known


class Moulin(DirectMechanism[float]):
    """Serve the largest group whose members all accept an equal share of the cost."""

    cost: float = 9.0
    markup: float = 1.0
    claims = Claims(
        "individual-rationality",
        "budget-balance",
        "equal-treatment",
        "name-independence",
        "graph-independence",
        disclaimed={"efficiency": "agents that cannot pay their share are excluded"},
    )

    def protocol(self, agent, value, routes):
        group = yield from gather(agent, value, routes)
        while group and min(group.values()) < self.cost / len(group):
            group = {i: x for i, x in group.items() if x >= self.cost / len(group)}
        return Allocation([1], self.markup * self.cost / len(group)) if agent in group else Allocation([0])

    def utility(self, value, allocation):
        return value * allocation[0]

    def allocation_cost(self, allocation):
        return self.cost if any(x[0] for x in allocation.values()) else 0.0

    def optimum(self, values):
        return {i: [float(sum(values.values()) > self.cost)] for i in values}


class Overconfident(Moulin):
    claims = Claims("efficiency", "no-deficit", "pareto-efficiency")


class Limited(Moulin):
    claims = Claims("feasibility", "individual-rationality")

    def is_feasible(self, values, allocation):
        return sum(x[0] for x in allocation.values()) <= 1

    def outside_utility(self, value):
        return 1.0

    def checks(self, found):
        yield measured("own", 0.0, 0.0, "always passes")


class WithoutFeasibility(Moulin):
    claims = Claims("feasibility")


class Bankruptcy(Moulin):
    """A class that uses the name ``claims`` for a parameter, and so declares nothing."""

    claims: float = 2.0


class Favouritism(DirectMechanism[float]):
    """Give a good without money by a rule that violates one of the claims, or none."""

    rule: str = "equal"
    solver: str = "exact"
    outcome = OutcomeSpec(payment=None)
    claims = Claims(
        "equal-treatment",
        "name-independence",
        "graph-independence",
        "solver-independence",
        "pareto-efficiency",
        solvers=({"solver": "exact"}, {"solver": "rough"}),
    )

    def protocol(self, agent, value, routes):
        values = yield from gather(agent, value, routes)
        equal, proportional = 1 / len(values), value / sum(values.values())
        shares = {
            "equal": equal,
            "first": float(agent == min(values)),
            "diameter": equal if routes.diameter > 1 else proportional,
            "solver": equal if self.solver == "exact" else proportional,
            "waste": equal / 2,
        }
        return Allocation([shares[self.rule]])

    def utility(self, value, allocation):
        return value * allocation[0]

    def is_feasible(self, values, allocation):
        shares = [x[0] for x in allocation.values()]
        return min(shares) >= 0 and sum(shares) <= 1 + 1e-12


class Window(TypedDict):
    start: int


class Order(TypedDict):
    side: Literal["buy", "sell"]
    price: float
    windows: NotRequired[list[Window] | None]


@dataclass
class OrderClass:
    side: str
    price: float


class Trade:
    def protocol(self, agent, order, routes):
        yield Say(None, kind="open")
        return Allocation([order["price"] * (1 if order["side"] == "buy" else -1)])

    def utility(self, order, allocation):
        return 0.0


class Typed(Trade, DirectMechanism[Order]):
    pass


class Declared(Trade, DirectMechanism[OrderClass]):
    pass


class Inertia(Cournot):
    def __init__(self, alpha):
        super().__init__()
        self.alpha, self.belief = alpha, {}

    def update(self, messages):
        super().update(messages)
        self.belief = {
            i: self.alpha * self.belief.get(i, x) + (1 - self.alpha) * x for i, x in messages.items()
        }
        return self.belief
