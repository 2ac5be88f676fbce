"""Test a network's allocation and quoted prices by the optimality conditions, without a solver."""

import math
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from vicinal.interface._judging.coarse_answers import OWN_SIZE_TOLERANCE
from vicinal.mechanisms._chords import bound_slope_above, bound_slope_below
from vicinal.mechanisms.network._evaluation.outcome_measures import list_constraints
from vicinal.mechanisms.network._protocol.contracts.linear import LinearContract
from vicinal.mechanisms.network._protocol.contracts.links import LinkConstraint
from vicinal.node.utilities._function import FunctionValuation

if TYPE_CHECKING:
    from vicinal.mechanisms.network._protocol.contracts.contract import NetworkContract
    from vicinal.mechanisms.network._protocol.schema import RecordedNetworkResult

# What the reason of the check ``efficiency`` says about these conditions.
TESTED_CONDITIONS = (
    "the utilities' values must confirm the quoted prices, and a link with a price must be full"
)


def find_unmet_condition(
    contracts: Mapping[str, NetworkContract],
    results: Mapping[str, RecordedNetworkResult],
    tolerance: float,
    amount_scale: float,
) -> str | None:
    """Describe the first condition that the outcome of one connected component violates, or return None.

    Args:
        tolerance: the run's guaranteed accuracy, relative to ``amount_scale``.
    """
    if not all(result["satisfied"] for result in results.values()):
        return None  # nothing is promised, and the run fails anyway
    share = max(OWN_SIZE_TOLERANCE, tolerance)
    for i, result in results.items():
        amount, price = result["allocation"], result["price"]
        if wish := _find_wish(contracts[i], amount, price, share * amount_scale):
            return (
                f"by the values of its utility, {i} wants {wish} than {amount:.6g} at its price {price:.6g}"
            )
        # The planner's prices rest on the slopes. The check ``slopes`` covers those of a user's function.
        valuation = contracts[i].valuation
        if not isinstance(valuation, FunctionValuation) and _find_wish(
            contracts[i], amount, valuation.slope(amount), share * amount_scale
        ):
            return f"the slope of the utility of {i} at {amount:.6g} contradicts its values"
    if results.keys() != contracts.keys():
        return None
    return next(_list_link_flaws(contracts, results, share, share * amount_scale), None)


def _find_wish(contract: NetworkContract, amount: float, price: float, allowance: float) -> str | None:
    """Return "more" or "less" if an agent's marginal value differs from its net price, within its bounds."""
    group = (
        contract.group.members if isinstance(contract, LinearContract) and contract.group else [contract.me]
    )
    most = contract.ceiling if isinstance(contract, LinearContract) else math.inf
    for link in list_constraints(contract).values():
        if (load := math.fsum(link.coefficients.get(j, 0.0) for j in group)) > 0.0:
            most = min(most, link.capacity / load)
    value, margin = contract.valuation.value, OWN_SIZE_TOLERANCE * abs(price)
    if bound_slope_above(value, amount, allowance, most) > price + margin:
        return "more"
    if bound_slope_below(value, amount, allowance, contract.lowest) < price - margin:
        return "less"
    return None


def _list_link_flaws(
    contracts: Mapping[str, NetworkContract],
    results: Mapping[str, RecordedNetworkResult],
    share: float,
    allowance: float,
) -> Iterator[str]:
    """Yield the links that are overloaded, or whose users do not pay for all capacity at the link's price.

    In multicast, that also fails if groups pay different prices, or a receiver below its group's rate pays.
    """
    links = {
        name: link for contract in contracts.values() for name, link in list_constraints(contract).items()
    }
    # A price that only tends to 0 is negligible beside what the agents' amounts are worth.
    worth = math.fsum(
        abs(contracts[i].valuation.value(x) - contracts[i].valuation.value(0.5 * x))
        for i, result in results.items()
        if (x := result["allocation"]) > 0.0
    )
    for name, link in links.items():
        loads = {i: a * results[i]["allocation"] for i, a in link.coefficients.items()}
        quotes = {i: results[i]["quotes"][name][1] for i in loads}
        rivals: list[tuple[str, ...]] = [(i,) for i in loads]
        if isinstance(link, LinkConstraint) and link.groups is not None:
            rivals = list(link.users_by_group().values())
        load = math.fsum(max(loads[i] for i in members) for members in rivals)
        if load > (1.0 + OWN_SIZE_TOLERANCE) * link.capacity:
            yield f"link {name} carries {load:.6g}, but has the capacity {link.capacity:.6g}"
        price = max(math.fsum(quotes[i] for i in members) for members in rivals)
        paid = math.fsum(quotes[i] * loads[i] for i in loads)
        unpaid_amounts = allowance * math.fsum(map(abs, link.coefficients.values()))
        if price * (link.capacity - unpaid_amounts) - paid > share * worth:
            yield f"link {name} has the price {price:.6g}, but only {paid / price:.6g} of it is paid for"
