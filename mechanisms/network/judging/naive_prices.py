"""The naive dual price iteration of the slides: the price-taking baseline, which is no mechanism.

Announce prices, let everybody reply with its demand, raise the price where demand exceeds the capacity. It
finds the optimum if all are honest, and pays an agent that is not (spec of chapters 1-3, sections 4 and 6):
nothing keeps it from answering with less than it wants, and the price that this brings about suits it better.
"""

from __future__ import annotations

import copy
import itertools
import math
from typing import TYPE_CHECKING

from vicinal.mechanisms.network.contracts.unicast import UnicastContract, limit
from vicinal.mechanisms.network.contracts.valuations import demand
from vicinal.mechanisms.network.judging.judge import contracts_of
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
    """Rounds of (prices of the links, demands replied to them), for ever.

    Args:
        contracts: for their links and valuations; nothing is paid by their rules.
        gamma: the step, > 0, money per unit of excess.
        start: the first price of every link.
        reports: agent -> what it multiplies its demand by; 1, the truth, for all others.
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
    """What a unit costs an agent on its route."""
    return math.fsum(link.coefficients[contract.me] * prices[name] for name, link in contract.links.items())


def payoff(contract: UnicastContract, prices: Mapping[str, float], demands: Mapping[AgentId, float]) -> float:
    """What an agent has when it gets its reported demand at the price: v(x) - P x."""
    x = demands[contract.me]
    return contract.valuation.value(x) - price_of(contract, prices) * x


def projected(
    contracts: Mapping[AgentId, UnicastContract], demands: Mapping[AgentId, float]
) -> dict[AgentId, float]:
    """The demands scaled down until every capacity holds; in transients they do not hold by themselves."""
    links = {name: link for c in contracts.values() for name, link in c.links.items()}
    factor = min(1.0, *(limit(link, demands) for link in links.values()))
    return {i: factor * y for i, y in demands.items()}


STRATEGIES = ("scale", "shift", "exaggerate")
# Prices that move by less than this part of themselves stand still; so many rounds are waited for it.
STILL, LIMIT = 1e-12, 200_000


def applies(game: Game, strategy: str = "scale") -> bool:
    """Whether there are links with prices, and the strategy says anything among them."""
    return strategy in STRATEGIES and all(isinstance(c, UnicastContract) for c in contracts_of(game).values())


def payoffs(game: Game, deviators: Mapping[str, Strategy]) -> dict[str, float]:
    """Agent -> v_i(x_i) - P_i x_i with its true utility, at the prices at which the iteration stands still.

    Args:
        game: of unicast.
        deviators: agent -> what it does; all others are honest.
    Raises:
        RunFailed: if prices do not come to a stand.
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
            said, _step(said), game.rules["dynamics"]["start"] if game.rules.get("corners") else 1.0, reports
        )
    )
    for (before, _), (prices, demands) in itertools.islice(rounds, LIMIT):
        if all(abs(p - before[name]) <= STILL * max(prices.values()) for name, p in prices.items()):
            return {i: payoff(c, prices, demands) for i, c in true.items()}
    raise RunFailed(f"the naive iteration does not converge within {LIMIT} rounds")


def _step(contracts: Mapping[str, UnicastContract]) -> float:
    """1 / L of the dual gradient, by the least curvature that is met: at the largest useful amount."""
    bend = {i: 1.0 / c.valuation.curvature(c.highest) for i, c in contracts.items()}
    rows: dict[str, float] = {}
    for i, c in contracts.items():
        whole = sum(link.coefficients[i] for link in c.links.values())
        for name, link in c.links.items():
            rows[name] = rows.get(name, 0.0) + link.coefficients[i] * whole * bend[i]
    return 1.0 / max(rows.values())
