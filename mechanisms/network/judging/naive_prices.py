"""The naive dual price iteration, a baseline that is not incentive compatible.

Prices are announced, agents reply with their demands, and the price rises on each overloaded link. This finds
the optimum if all agents are honest, but an agent can gain by understating its demand to lower the price.
"""

from __future__ import annotations

import copy
import itertools
import math
from typing import TYPE_CHECKING

from vicinal.mechanisms.network.contracts.unicast import UnicastContract, limit
from vicinal.mechanisms.network.contracts.valuations import demand
from vicinal.mechanisms.network.judging._contracts import contracts_of
from vicinal.mechanisms.network.schema import network_rules
from vicinal.mechanisms.network.strategies import ReportedValuation
from vicinal.runner.errors import RunFailed

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from vicinal.interface.game import Game
    from vicinal.interface.strategies import Strategy
    from vicinal.mechanisms.network.contracts.links import LinkConstraint
    from vicinal.node.protocol.part import AgentId


Round = tuple[dict[str, float], dict["AgentId", float]]


def iterate(
    contracts: Mapping[AgentId, UnicastContract],
    gamma: float,
    start: float = 1.0,
    reports: Mapping[AgentId, float] | None = None,
) -> Iterator[Round]:
    """Yield the link prices and the resulting demands of each round, indefinitely.

    Args:
        contracts: supply the links and valuations. Their tax rules are not used.
        gamma: the positive step size, in money per unit of excess demand.
        start: the initial price of every link.
        reports: the factor by which each deviating agent multiplies its true demand.
    """
    links: dict[str, LinkConstraint] = {
        name: link for c in contracts.values() for name, link in c.links.items()
    }
    prices = dict.fromkeys(sorted(links), start)
    while True:
        demands = {
            i: (reports or {}).get(i, 1.0) * demand(c.valuation, price_of(c, prices), 0.0, c.highest)
            for i, c in sorted(contracts.items())
        }
        yield prices, demands
        prices = {
            name: max(0.0, price + gamma * (links[name].load(demands) - links[name].capacity))
            for name, price in prices.items()
        }


def price_of(contract: UnicastContract, prices: Mapping[str, float]) -> float:
    """Return an agent's price per unit along its route."""
    return math.fsum(link.coefficients[contract.me] * prices[name] for name, link in contract.links.items())


def payoff(contract: UnicastContract, prices: Mapping[str, float], demands: Mapping[AgentId, float]) -> float:
    """Return an agent's utility minus its payment, if it is allocated the demand that it reported."""
    x = demands[contract.me]
    return contract.valuation.value(x) - price_of(contract, prices) * x


def projected(
    contracts: Mapping[AgentId, UnicastContract], demands: Mapping[AgentId, float]
) -> dict[AgentId, float]:
    """Scale the demands down to fit all capacities, which they may exceed before convergence."""
    links = {name: link for c in contracts.values() for name, link in c.links.items()}
    factor = min(1.0, *(limit(link, demands) for link in links.values()))
    return {i: factor * y for i, y in demands.items()}


STRATEGIES = ("scale", "shift", "exaggerate")
# The iteration has converged when the relative price change is below STILL. It fails after LIMIT rounds.
STILL, LIMIT = 1e-12, 200_000


def applies(game: Game, strategy: str = "scale") -> bool:
    """Return whether the naive price iteration can model this case. The game must be unicast, and the
    strategy must be one that changes demands.
    """
    return strategy in STRATEGIES and all(isinstance(c, UnicastContract) for c in contracts_of(game).values())


def payoffs(game: Game, deviators: Mapping[str, Strategy]) -> dict[str, float]:
    """Return each agent's true utility minus its payment, once the naive price iteration has converged.

    Args:
        game: a unicast game.
        deviators: the strategy of each deviating agent. All others are honest.
    Raises:
        RunFailed: if the prices do not converge.
    """
    true = {i: c for i, c in contracts_of(game).items() if isinstance(c, UnicastContract)}
    said = dict(true)
    reports: dict[str, float] = {}
    for i, strategy in deviators.items():
        lie = strategy.lie(False)
        if not lie.truth:
            said[i] = copy.copy(true[i])
            said[i].valuation = ReportedValuation(true[i].valuation, lie)
        elif strategy.size != strategy.honest:
            reports[i] = strategy.size
    rounds = itertools.pairwise(
        iterate(
            said,
            _step(said),
            network_rules(game)["dynamics"]["start"] if network_rules(game).get("corners") else 1.0,
            reports,
        )
    )
    for (before, _), (prices, demands) in itertools.islice(rounds, LIMIT):
        if all(abs(p - before[name]) <= STILL * max(prices.values()) for name, p in prices.items()):
            return {i: payoff(c, prices, demands) for i, c in true.items()}
    raise RunFailed(f"the naive iteration does not converge within {LIMIT} rounds")


def _step(contracts: Mapping[str, UnicastContract]) -> float:
    """Return the step size 1/L, where L is a Lipschitz constant of the dual gradient.

    L uses each agent's smallest curvature, which occurs at its largest feasible amount.
    """
    bend = {i: 1.0 / c.valuation.curvature(c.highest) for i, c in contracts.items()}
    rows: dict[str, float] = {}
    for i, c in contracts.items():
        whole = sum(link.coefficients[i] for link in c.links.values())
        for name, link in c.links.items():
            rows[name] = rows.get(name, 0.0) + link.coefficients[i] * whole * bend[i]
    return 1.0 / max(rows.values())
