"""The taxes of the three network mechanisms by the thesis' formulas, from the final quotes.

The modules of the contracts state the formulas. Only their public parameters are used here, not their sums.
"""

import math
from collections.abc import Iterator, Mapping
from itertools import pairwise
from typing import TYPE_CHECKING

from vicinal.mechanisms.network._protocol.contracts.linear import LinearContract
from vicinal.mechanisms.network._protocol.contracts.multicast import MulticastContract
from vicinal.mechanisms.network._protocol.contracts.unicast import UnicastContract

if TYPE_CHECKING:
    from vicinal.mechanisms.network._protocol.contracts.contract import NetworkContract, Table, Tables

    # Pairs of an agent and one term of its tax.
    Terms = Iterator[tuple[str, float]]


def compute_taxes(
    contracts: Mapping[str, NetworkContract], tables: Tables, factor: float
) -> dict[str, float]:
    """Return each agent's tax in the settlement, in which all demands are scaled by ``factor``."""
    terms: dict[str, list[float]] = {i: [] for i in contracts}
    users = {name: contract for contract in contracts.values() for name in contract.channels}
    for name, contract in users.items():
        for i, term in _list_channel_terms(contract, name, tables[name], factor):
            terms[i].append(term)
    for i, contract in contracts.items():
        if isinstance(contract, UnicastContract | MulticastContract) and contract.strong:
            guess = tables[contract.channels[0]][i][contract.guess]
            terms[i].append(contract.zeta * contract.guess_unit * (guess - factor) ** 2)
        elif isinstance(contract, LinearContract):
            terms[i] += _list_group_terms(contract, tables)
            if contract.balance == "everywhere":  # a wrong refund shows in the sum of the taxes
                terms[i] += (
                    -contract.back(n, tables[n]) for n, row in contract.rows.items() if row.is_agent_taxed(i)
                )
    return {i: math.fsum(own) for i, own in terms.items()}


def _list_channel_terms(contract: NetworkContract, name: str, table: Table, factor: float) -> Terms:
    """Yield the terms of all users of a link or row. ``contract`` is that of any one of them."""
    if isinstance(contract, UnicastContract) and contract.links[name].contested:
        yield from _list_unicast_terms(contract, name, table, factor)
    elif isinstance(contract, MulticastContract) and contract.links[name].contested:
        yield from _list_multicast_terms(contract, name, table, factor)
    elif isinstance(contract, LinearContract) and name in contract.rows:
        yield from _list_row_terms(contract, name, table)


def _average_others(numbers: Mapping[str, float]) -> dict[str, float]:
    """Return, for each key, the mean of the numbers of all other keys."""
    total = math.fsum(numbers.values())
    return {key: (total - number) / (len(numbers) - 1) for key, number in numbers.items()}


def _list_unicast_terms(contract: UnicastContract, name: str, table: Table, factor: float) -> Terms:
    link = contract.links[name]
    weight, eta = contract.price_weight(link.capacity), contract.eta * contract.slack_unit(link.capacity)
    loads = {i: a * table[i][0] for i, a in link.coefficients.items()}
    slack = link.capacity - factor * math.fsum(loads.values())
    prices = _average_others({i: table[i][1] for i in loads})
    guesses = _average_others({i: table[i][2] for i in loads})
    for i, others_load in _average_others(loads).items():
        error = table[i][1] - prices[i]
        yield i, factor * loads[i] * prices[i]
        yield i, weight * (error**2 + eta * prices[i] * error * slack)
        if contract.strong:
            yield i, -guesses[i] * prices[i] * others_load


def _list_multicast_terms(contract: MulticastContract, name: str, table: Table, factor: float) -> Terms:
    link, groups = contract.links[name], contract.groups[name]
    weight, unit = contract.price_weight(link.capacity), contract.slack_unit(link.capacity)
    loads = {i: a * table[i][0] for i, a in link.coefficients.items()}
    rates = {k: max(loads[i] for i in members) for k, members in groups.items()}
    slack = link.capacity - factor * math.fsum(rates.values())
    sums = {k: math.fsum(table[i][1] for i in members) for k, members in groups.items()}
    guesses = _average_others({i: table[i][3] for i in loads})
    payments = _average_others({i: table[i][1] * load for i, load in loads.items()})
    for k, rivals_price in _average_others(sums).items():
        ring, error = groups[k], sums[k] - rivals_price
        for before, i, after in zip((ring[-1], *ring[:-1]), ring, (*ring[1:], ring[0]), strict=True):
            price = table[before][2] if len(ring) > 1 else rivals_price
            yield i, factor * loads[i] * price
            yield i, weight * (error**2 + unit * contract.xi * rivals_price * error * slack)
            if len(ring) > 1:
                unused = factor * (rates[k] - loads[i])
                yield i, weight * (table[i][2] - table[after][1]) ** 2
                yield i, weight * unit * contract.eta * price * (table[i][1] - price) * unused
            if contract.strong:
                yield i, -guesses[i] * payments[i]


def _list_row_terms(contract: LinearContract, name: str, table: Table) -> Terms:
    """Yield the terms of a row. In the settlement, each demand is the agent's allocation."""
    row = contract.rows[name]
    if (others := len(row.coefficients) - 1) == 0:
        return
    weight, eta = contract.weights(row)
    slack = row.capacity - math.fsum(a * table[i][0] for i, a in row.coefficients.items())
    prices = _average_others({i: table[i][1] for i in row.coefficients})
    loads = _average_others({i: a * table[i][0] for i, a in row.paying.items()})
    payments = _average_others({i: a * table[i][0] * table[i][1] for i, a in row.paying.items()})
    for i, a in row.coefficients.items():
        amount, quoted = table[i][:2]
        yield i, a * amount * prices[i]
        yield i, weight * ((quoted - prices[i]) ** 2 + eta * prices[i] * quoted * slack**2)
        if contract.balance == "equilibrium" and others == 1:
            yield i, -payments[i]
        elif contract.balance == "equilibrium":
            yield i, -(others * prices[i] * loads[i] - payments[i]) / (others - 1)


def _list_group_terms(contract: LinearContract, tables: Tables) -> Iterator[float]:
    """Yield an agent's terms for the two inequalities that tie it to each neighbour in its group."""
    if contract.group is None:
        return
    table, weight = tables[contract.group.name], contract.price_weight(contract.highest)
    for first, second in pairwise(contract.group.members):
        if contract.me in (first, second):
            first_prices, second_prices = table[first][1:3], table[second][3:5]
            up, down = second_prices if contract.me == first else reversed(first_prices)
            yield table[contract.me][0] * (up - down)
            yield weight * math.dist(first_prices, second_prices) ** 2
