"""Run the agents for each data point in chapter 5 of Sinha's thesis, and collect their shares and taxes."""

from collections.abc import Iterator
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Any

import networkx as nx

from vicinal.errors import RunFailed
from vicinal.interface.game import Game
from vicinal.mechanisms.fair._experiments.workloads import private_input_for_type
from vicinal.mechanisms.fair._protocol.agent import sharing
from vicinal.mechanisms.fair._protocol.allocation import SharingProblem
from vicinal.mechanisms.fair._protocol.beliefs import CommonPrior
from vicinal.mechanisms.fair._protocol.interim import smallest_misreport_externality, truthful_advantages
from vicinal.node.protocol import lockstep
from vicinal.topologies._graphs.generators import numbered_agent_ids

if TYPE_CHECKING:
    from vicinal.mechanisms.fair._protocol.schema import FairSharingRules

# The parameters of two examples in Sinha's thesis: the households of sections 5.2.1 and 5.7, and the linear
# valuations of section 5.6.
GRID_RULES: FairSharingRules = {
    "valuation": "grid",
    "types": [5.0, 15.0],
    "cost": 0.3,
    "minimum": 0.1,
    "capacity": 1.0,
    "weather": [1.0],
    "priors": [[0.9, 0.1]],
}
LINEAR_RULES: FairSharingRules = {
    **GRID_RULES,
    "valuation": "linear",
    "types": [0.75, 1.0],
    "cost": 0.0,
    "minimum": 0.0,
}
HOUSEHOLDS, LIKELY = 100, 10
SHARERS, HIGHS = 50, (9, 24, 39)
MAX_PLOTTED_EPS = {"linear": 14.25, "grid": 0.2}  # the largest fairness parameter eps plotted, by valuation
BELIEFS = CommonPrior((1.0,), ((0.9, 0.1),))


@dataclass(frozen=True, slots=True)
class FairnessPoint:
    """The parameters and outcome of one run.

    Attributes:
        mechanism, valuation: their names.
        agents, high: the number of agents, in total and of the high type.
        eps: the fairness parameter.
        shares, taxes: the values for the low and the high type.
    """

    mechanism: str
    valuation: str
    agents: int
    high: int
    eps: float
    shares: tuple[float, float]
    taxes: tuple[float, float]

    def share_values(self) -> list[float]:
        """Return each agent's valuation of its share."""
        problem = SharingProblem(
            self.valuation, tuple((GRID_RULES if self.valuation == "grid" else LINEAR_RULES)["types"])
        )
        return self.expand_to_agents(tuple(problem.value(x, k) for k, x in enumerate(self.shares)))

    def expand_to_agents(self, pair: tuple[float, ...]) -> list[float]:
        """Expand the values for the low and the high type to one value per agent, high-type agents first."""
        return [pair[1]] * self.high + [pair[0]] * (self.agents - self.high)


@dataclass(frozen=True, slots=True)
class IncentiveMarginPoint:
    """One data point of Figure 17 of Sinha's thesis, which measures how easily taxes can keep agents
    truthful.

    ``alone`` and ``with_supplier`` are the smallest expected welfare loss from a misreport (H in the thesis),
    without and with the supply cost. ``room`` is the width of the range of tax differences that keep both
    types truthful (A in the thesis).
    """

    eps: float
    alone: float
    with_supplier: float
    room: float


def required_runs(*, quick: bool) -> list[tuple[str, FairSharingRules, int, int, float]]:
    """List the runs that the figures need, each as (mechanism, rules, number of agents, number of
    high-type agents, fairness parameter eps).
    """
    steps = 8 if quick else 19
    runs: list[tuple[str, FairSharingRules, int, int, float]] = [
        ("clarke", GRID_RULES, HOUSEHOLDS, LIKELY, 0.0)
    ]
    for high in HIGHS:
        runs += [
            ("fair", LINEAR_RULES, SHARERS, high, eps)
            for eps in evenly_spaced(MAX_PLOTTED_EPS["linear"], steps)
        ]
    eps_values = sorted({*evenly_spaced(MAX_PLOTTED_EPS["grid"], steps), 0.025})
    return runs + [("fair", GRID_RULES, HOUSEHOLDS, LIKELY, eps) for eps in eps_values]


def evenly_spaced(largest: float, steps: int) -> list[float]:
    """Return ``steps + 1`` evenly spaced values from 0 to ``largest``."""
    return [largest * k / steps for k in range(steps + 1)]


def run_on_star_graph(
    mechanism: str, rules: FairSharingRules, agents: int, high: int, eps: float
) -> FairnessPoint:
    """Run the agents in synchronous rounds on a star graph, and return each type's share and tax.

    Raises:
        RunFailed: if agents of one type get different shares or taxes.
    """
    fair = {"eps": eps, "taxes": "highest"} if mechanism == "fair" else {}
    ids = numbered_agent_ids(agents)
    graph = nx.relabel_nodes(nx.star_graph(agents - 1), dict(enumerate(ids))).to_directed()
    private_inputs = {
        i: private_input_for_type(rules["valuation"], rules["types"], int(k < high), i)
        for k, i in enumerate(ids)
    }
    configs = Game({"mechanism": mechanism, **rules, **fair}, private_inputs, graph).parts("chapter5")
    run = lockstep.run(
        {i: sharing(config) for i, config in configs.items()},
        {i: config.in_neighbours for i, config in configs.items()},
    )
    outcomes: dict[int, set[tuple[float, float]]] = {0: set(), 1: set()}
    for i, result in run.results.items():
        outcomes[private_inputs[i]["kind"]].add((result.allocation[0], result.tax))
    if any(len(distinct) != 1 for distinct in outcomes.values()):
        raise RunFailed(
            f"{mechanism}, eps = {eps:g}: agents of one type received different shares: {outcomes}"
        )
    (low,), (top,) = outcomes[0], outcomes[1]
    return FairnessPoint(mechanism, rules["valuation"], agents, high, eps, (low[0], top[0]), (low[1], top[1]))


def figure_17_points(*, quick: bool) -> Iterator[IncentiveMarginPoint]:
    """Yield the points of Figure 17 of Sinha's thesis. They are expectations over types, so no agents run."""
    grid = SharingProblem("grid", (5.0, 15.0), cost=0.3, minimum=0.1)
    for eps in sorted({*evenly_spaced(0.21, 14 if quick else 84), 0.025, 0.026, 0.1998}):
        problem = grid.with_fairness(eps)
        bounds = truthful_advantages(grid.with_fairness(eps), BELIEFS, HOUSEHOLDS)
        yield IncentiveMarginPoint(
            eps,
            smallest_misreport_externality(problem, BELIEFS, HOUSEHOLDS, supplier=False),
            smallest_misreport_externality(problem, BELIEFS, HOUSEHOLDS, supplier=True),
            bounds[0][1] + bounds[1][0],
        )


def points_to_json(points: list[FairnessPoint], rooms: list[IncentiveMarginPoint]) -> dict[str, object]:
    """Convert the results to JSON-serialisable data."""
    return {"points": [asdict(p) for p in points], "rooms": [asdict(r) for r in rooms]}


def points_from_json(data: dict[str, Any]) -> tuple[list[FairnessPoint], list[IncentiveMarginPoint]]:
    """Rebuild the figures' data points from saved JSON data. Malformed data raises KeyError or TypeError."""
    points = [
        FairnessPoint(**{**p, "shares": tuple(p["shares"]), "taxes": tuple(p["taxes"])})
        for p in data["points"]
    ]
    return points, [IncentiveMarginPoint(**r) for r in data["rooms"]]
