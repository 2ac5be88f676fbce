"""Check each agent's reported allocation, tax and price by recomputing them from the agents' final
messages.
"""

import math
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from vicinal.interface._judging.comparison import relative_difference
from vicinal.interface.checks import REPORTED_RESULTS_CHECK, Check, measured
from vicinal.mechanisms.network._evaluation.game_contracts import build_game_contracts
from vicinal.mechanisms.network._evaluation.outcome_measures import list_constraints
from vicinal.mechanisms.network._evaluation.tax_formulas import compute_taxes
from vicinal.mechanisms.network._protocol.contracts.contract import NO_LIMIT, group_quotes_by_link
from vicinal.mechanisms.network._protocol.contracts.linear import LinearContract
from vicinal.mechanisms.network._protocol.contracts.multicast import (
    Q1,
    Q2,
    MulticastContract,
    ring_neighbours,
)
from vicinal.mechanisms.network._protocol.contracts.unicast import UnicastContract
from vicinal.mechanisms.network._protocol.prices import best_response
from vicinal.mechanisms.network._protocol.prices.best_responder import create_best_responder
from vicinal.mechanisms.network._protocol.prices.constraint_price import PriceDynamics
from vicinal.mechanisms.network._protocol.schema import network_results, network_rules

if TYPE_CHECKING:
    from vicinal.interface.game import FinishedRun
    from vicinal.mechanisms.network._protocol.contracts.contract import NetworkContract, Tables
    from vicinal.mechanisms.network._protocol.schema import NetworkRules, RecordedNetworkResult

# The allowed relative difference between a reported and a recomputed value. Both come from the same formulas
# and messages, so they may differ only by rounding.
RECOMPUTE_TOLERANCE = 1e-9
# A tax is a difference of sums over its links, so its scale is at least this fraction of their turnover.
_LEAST_TAX_SCALE = 1e-4


def compare_outcome(run: FinishedRun, numbers: Mapping[str, object]) -> Check:
    """Compare each agent's allocation, price and tax with those that the final quotes give."""
    results = network_results(run.results)
    tables = tabulate_final_quotes(results)
    return check_reported_results(network_rules(run.game), build_game_contracts(run.game), results, tables)


def tabulate_final_quotes(results: Mapping[str, RecordedNetworkResult]) -> Tables:
    """Return the agents' final demands and prices by link."""
    quotes = {}
    for i, result in results.items():
        quotes[i] = {link: tuple(map(float, quote)) for link, quote in result["quotes"].items()}
    return group_quotes_by_link(quotes)


def check_reported_results(
    rules: NetworkRules,
    contracts: Mapping[str, NetworkContract],
    results: Mapping[str, RecordedNetworkResult],
    tables: Tables,
) -> Check:
    """Compare each agent's reported allocation, tax and other result fields with the values that the
    mechanism's rules give for the agents' final messages.
    """
    min_limit = min(best_response.scaling_limits_by_link(contracts, tables).values(), default=NO_LIMIT)
    first = next(iter(contracts.values()))
    factor = first.closing(first.factor(min_limit))
    taxes = compute_taxes(contracts, tables, factor)
    turnovers = _bound_turnovers(contracts, tables)
    proofs = Counter(result["proved"] for result in results.values())
    flaws = []
    for i, result in results.items():
        turnover = max(turnovers[name] for name in contracts[i].channels)
        tax_scale = max(abs(result["price"]) * result["allocation"], _LEAST_TAX_SCALE * turnover)
        fields = _recompute_result_fields(rules, contracts[i], result, tables, factor)
        for field, reported, expected, scale in (("tax", result["tax"], taxes[i], tax_scale), *fields):
            if not relative_difference(reported, expected, scale) <= RECOMPUTE_TOLERANCE:
                flaws.append(f"agent {i} reports {field} {reported}, but the quotes give {expected}")
        group = contract.group if isinstance(contract := contracts[i], LinearContract) else None
        if group is not None and result["allocation"] != results[group.members[0]]["allocation"]:
            flaws.append(f"agent {i} reports another amount than {group.members[0]}, who is in its group")
        # All agents must agree on whether the result was proved accurate. Flag an agent unless more than half
        # of all agents report the same as it does.
        if 2 * proofs[result["proved"]] <= len(results):
            flaws.append(f"agent {i} reports proved {result['proved']}, unlike the others")
        if result["proved"] and not (result["satisfied"] and rules["stopping"]["rule"] == "proof"):
            flaws.append(f"agent {i} reports proved, but did not stop on a proof of accuracy")
    reason = (
        f"fields of agents' results that are over {RECOMPUTE_TOLERANCE:g} from what the final quotes give, "
        "relative; taxes by the thesis' formula"
    )
    return measured(REPORTED_RESULTS_CHECK, float(len(flaws)), 0.0, reason, "; ".join(flaws[:5]) or None)


def _bound_turnovers(contracts: Mapping[str, NetworkContract], tables: Tables) -> dict[str, float]:
    """Return the highest price times the capacity of each link, and times the amount of each public good."""
    turnovers: dict[str, float] = {}
    for contract in contracts.values():
        links = list_constraints(contract)
        for name in set(contract.channels).difference(turnovers):
            quotes = tables[name].values()
            if name in links:
                turnovers[name] = links[name].capacity * max(quote[1] for quote in quotes)
            else:
                turnovers[name] = max(quote[0] * max(quote[1:]) for quote in quotes)
    return turnovers


def _recompute_result_fields(
    rules: NetworkRules,
    contract: NetworkContract,
    result: RecordedNetworkResult,
    tables: Tables,
    factor: float,
) -> Iterator[tuple[str, float, float, float]]:
    """Yield (name, reported value, recomputed value, error scale) for an agent's fields, except its tax."""
    assert isinstance(contract, UnicastContract | MulticastContract | LinearContract)
    rule, allocation = rules["dynamics"]["rule"], contract.allocation(tables, factor)
    quotes = {name: tables[name][contract.me] for name in contract.channels}
    price = create_best_responder(contract, PriceDynamics())._unit_price(tables)
    # An agent that shares a public good both pays and receives prices, so its net price can be near 0.
    # Measure errors relative to the sum of the prices' magnitudes instead.
    group = (
        quotes[contract.group.name][1:]
        if isinstance(contract, LinearContract) and contract.group is not None
        else ()
    )
    price_scale = math.fsum((abs(price), *group))
    yield "allocation", result["allocation"], allocation, 0.0
    yield "factor", result["factor"], factor, 0.0
    if not isinstance(contract, MulticastContract) or contract.corners or rule == "strategic":
        # In other multicast runs, which use the unscaled taxes of version 0.1, the reported price is from an
        # earlier iteration than the agent's final messages.
        yield "price", result["price"], price, price_scale
    for name, quote in contract.settled(quotes, allocation, factor).items():
        yield "demand", result["demand"], quotes[name][0], 0.0
        expected_quote = list(quote)
        if isinstance(contract, MulticastContract) and rule != "strategic":
            _, after = ring_neighbours(contract.groups[name], contract.links[name], contract.me)
            expected_quote[Q2] = tables[name][after][Q1] if after != contract.me else 0.0
        if (
            isinstance(contract, LinearContract)
            and name in contract.rows
            and contract.me not in contract.rows[name].coefficients
        ):
            expected_quote[1] = 0.0
        for k, (reported, expected) in enumerate(zip(quotes[name], expected_quote, strict=True)):
            yield f"quotes.{name}[{k}]", reported, expected, 0.0
