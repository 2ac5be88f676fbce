"""Build and measure profiles of all agents' messages in the network mechanisms, outside any run."""

import math
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.network._protocol.contracts.contract import group_quotes_by_link
from vicinal.mechanisms.network._protocol.contracts.linear import LinearContract
from vicinal.mechanisms.network._protocol.contracts.link_sums import link_sums_from_table
from vicinal.mechanisms.network._protocol.prices.best_response import (
    MAX_DEMAND_MULTIPLE,
    payoff_given_quotes,
    scaling_limits_by_link,
    search_best_response,
    view_of_agent,
    with_cached_totals,
)
from vicinal.mechanisms.network._protocol.prices.payoff_scan import payoff_function_of_views

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from vicinal.mechanisms.network._evaluation.optimum import NetworkOptimum
    from vicinal.mechanisms.network._protocol.contracts.contract import NetworkContract, Quotes, Tables
    from vicinal.mechanisms.network._protocol.contracts.unicast import UnicastContract
    from vicinal.node.protocol import AgentId
    from vicinal.node.protocol.numbers import Vector


def unicast_equilibrium_messages(
    contracts: Mapping[AgentId, UnicastContract], optimum: NetworkOptimum, scale: float = 1.0
) -> dict[AgentId, Quotes]:
    """Return each agent's messages at the theoretical equilibrium of the unicast mechanism.

    The demand is ``scale`` times the optimal allocation, prices are the optimal link prices, and the guessed
    scaling factor is 1 / ``scale``.
    """
    return {
        i: {
            name: (scale * optimum.allocation[i], optimum.prices[name], 1.0 / scale)
            for name in contract.channels
        }
        for i, contract in contracts.items()
    }


def price_spread(tables: Tables, field: int = 1) -> float:
    """Return the largest difference between two agents' prices for the same unicast link or linear
    constraint.
    """
    return max(
        max(quote[field] for quote in table.values()) - min(quote[field] for quote in table.values())
        for table in tables.values()
    )


def largest_deviation_gains(
    contracts: Mapping[AgentId, NetworkContract], tables: Tables, seed: int = 0, tries: int = 40
) -> dict[AgentId, float]:
    """Return each agent's largest gain from a unilateral deviation, by grid search and random messages.

    The random messages cover quotes that ``NetworkContract.reply`` would not produce. They change demand,
    prices and guess together, by small steps and by factors from 1e-3 to 1e3.
    """
    limits = scaling_limits_by_link(contracts, tables)
    gains = one_shot_regrets(contracts, tables)
    for k, i in enumerate(sorted(contracts)):
        contract = contracts[i]
        local_tables, other_limit = view_of_agent(contract, tables, limits)
        rng = np.random.default_rng([seed, k])
        current_payoff = payoff_given_quotes(contract, local_tables, other_limit)
        for n in range(tries):
            width = 3.0 if n % 2 else 0.02
            quotes = {name: local_tables[name][i] for name in contract.channels}
            y = max(
                contract.lowest, next(iter(quotes.values()))[0] * 10.0 ** float(rng.uniform(-width, width))
            )
            trial_quotes = {
                name: (y, *(q * 10.0 ** float(rng.uniform(-width, width)) for q in quote[1:]))
                for name, quote in quotes.items()
            }
            gains[i] = max(
                gains[i],
                payoff_given_quotes(contract, local_tables, other_limit, trial_quotes) - current_payoff,
            )
    return gains


def one_shot_regrets(contracts: Mapping[AgentId, NetworkContract], tables: Tables) -> dict[AgentId, float]:
    """Return each agent's one-shot regret: the gain from its best response with the others fixed."""
    tables = with_cached_totals(contracts, tables)
    limits = scaling_limits_by_link(contracts, tables)
    return {
        i: search_best_response(contract, *view_of_agent(contract, tables, limits)).gain
        for i, contract in sorted(contracts.items())
    }


def play_best_responses(
    contracts: Mapping[AgentId, NetworkContract], start: Mapping[AgentId, Quotes], damping: float = 1.0
) -> Iterator[Tables]:
    """Yield all agents' demands and prices, round after round, as they simultaneously play best responses
    to one another. The sequence is infinite and does not converge.

    Demands would diverge, so they are capped at ``MAX_DEMAND_MULTIPLE`` times the largest feasible amount.

    Args:
        contracts: all agents' contracts.
        start: each agent's initial quotes.
        damping: the fraction of the step from the old message to the best response, in (0, 1].
    """
    quotes = {i: dict(start[i]) for i in sorted(contracts)}
    while True:
        tables = group_quotes_by_link(quotes)
        yield tables
        limits = scaling_limits_by_link(contracts, tables)
        for i, contract in contracts.items():
            cap = MAX_DEMAND_MULTIPLE * contract.highest
            best = search_best_response(contract, *view_of_agent(contract, tables, limits), cap).quotes
            quotes[i] = {
                name: tuple(
                    old + damping * (new - old) for old, new in zip(quotes[i][name], best[name], strict=True)
                )
                for name in contract.channels
            }


def vectorised_payoff_function(
    contract: NetworkContract, tables: Tables, rest: float
) -> Callable[[Vector], Vector]:
    """Return a function that maps an array of positive demands to the agent's payoffs. For each demand, the
    agent is assumed to choose the rest of its message optimally.

    Args:
        contract: the agent's contract.
        tables: the profile of quotes. The agent's own entries are ignored.
        rest: the scaling factor that the other channels allow.
    Returns:
        A function from shape (n,) to (n,).
    """
    payoffs_at = payoff_function_of_views(contract, [(tables, rest)])
    return lambda y: payoffs_at(y[np.newaxis])[0]


def scale_demands_to_fit(
    contracts: Mapping[AgentId, UnicastContract], demands: Mapping[AgentId, float]
) -> dict[AgentId, float]:
    """Scale the demands down to fit all capacities, which they may exceed before convergence."""
    links = {name: link for contract in contracts.values() for name, link in contract.links.items()}
    factor = min(1.0, *(max_scaling_factor(link, demands) for link in links.values()))
    return {i: factor * y for i, y in demands.items()}


def refund_power_sums(prices: Sequence[float], loads: Sequence[float]) -> tuple[float, ...]:
    """Return the eight sums that the function ``always_balanced_refund`` needs to compute an agent's refund.
    They are correctly rounded sums of the other agents' prices and loads, and of their powers and products.

    Args:
        prices, loads: p_j and z_j of all other agents, in the same order.
    """
    pairs = list(zip(prices, loads, strict=True))
    return (
        math.fsum(prices),
        math.fsum(p * p for p in prices),
        math.fsum(loads),
        math.fsum(z * z for z in loads),
        math.fsum(p * z for p, z in pairs),
        math.fsum(p * p * z for p, z in pairs),
        math.fsum(p * z * z for p, z in pairs),
        math.fsum((p * z) ** 2 for p, z in pairs),
    )


def max_scaling_factor(link, demands):
    """Return the factor by which a unicast link lets these demands be multiplied (thesis equation 1.8)."""
    return link_sums_from_table(link, link.members[0], {i: (y, 0.0, 0.0) for i, y in demands.items()}).limit


def largest_public_good_mismatch(contracts, amounts):
    """Return the largest difference between the amounts of two agents that share a public good in the linear
    mechanism, and so should get equal amounts.
    """
    spans = [
        max(amounts[j] for j in contract.group.members) - min(amounts[j] for j in contract.group.members)
        for contract in contracts.values()
        if isinstance(contract, LinearContract) and contract.group is not None
    ]
    return max(spans, default=0.0)
