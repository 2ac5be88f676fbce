"""Check that the optimum is an equilibrium. It may not be if eta and xi, the weights of the tax terms for
unused capacity, are too large.

In unicast and multicast, the slack terms reward an agent that leaves room on a link and quotes a lower price.
No equilibrium exists if their weights are too large (erratum E2). The limit depends on utilities, capacities
and units. The reward is quadratic in eta and in prices, while the cost of deviating is linear in prices, so a
unit of money 1,000 times smaller needs an eta about 30 times smaller. The linear mechanism has equilibria for
every eta, but with balance "everywhere" individual rationality needs a small one (erratum E12).

Agents cannot check this, because none knows the optimum. The runner searches before the run.
"""

import copy
import math
import sys
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal.mechanisms.network._evaluation.assumptions import find_monopolists
from vicinal.mechanisms.network._evaluation.incentives import (
    NEGLIGIBLE_GAIN,
    REGAINED_FRACTION,
    equilibrium_messages,
    measure_incentives,
)
from vicinal.mechanisms.network._protocol.contracts.contract import group_quotes_by_link
from vicinal.mechanisms.network._protocol.contracts.multicast import MulticastContract
from vicinal.mechanisms.network._protocol.prices import best_response

if TYPE_CHECKING:
    from vicinal.mechanisms.network._evaluation.incentives import AgentIncentives
    from vicinal.mechanisms.network._evaluation.optimum import NetworkOptimum
    from vicinal.mechanisms.network._protocol.contracts.contract import NetworkContract
    from vicinal.node.protocol.agent_config import AgentId


# A negligible tax weight, used as a control. If an agent would deviate or opt out even at this weight, then
# reducing the configured weights cannot help.
NEGLIGIBLE_WEIGHT = sys.float_info.min
# The number of bisection steps in the search for the largest valid tax weight. Bisection starts once that
# weight is known to within a factor of 10.
BISECTION_STEPS = 8


@dataclass(frozen=True, slots=True)
class ExcessiveWeights:
    """A finding that the tax weights eta or xi are so large that an agent would deviate or opt out.

    Attributes:
        agent: the agent with the strongest incentive to deviate or opt out.
        gain: its gain from deviating, in money; 0 if it would opt out instead.
        loss: its loss from participating.
        weights: the weights that must be reduced: "eta", "xi" or both.
        largest: their largest valid values found by scaling them together, rounded down.
    """

    agent: AgentId
    gain: float
    loss: float
    weights: tuple[str, ...]
    largest: Mapping[str, float]


def find_excessive_weights(
    contracts: Mapping[AgentId, NetworkContract], optimum: NetworkOptimum
) -> ExcessiveWeights | None:
    """Return the tax weights that are too large for the optimum to be an equilibrium, or None if all are
    small enough.

    The best-response search gives only a lower bound on gains. Agents that gain at any weight, as when (A4)
    fails, are ignored.
    """
    incentives = _incentives_with_weights(
        contracts, optimum, {}, sorted(set(contracts) - set(find_monopolists(contracts, optimum)))
    )
    suspects = sorted(i for i, incentive in incentives.items() if not _has_no_incentive_to_deviate(incentive))
    if not suspects:
        return None
    weight_names = (
        ("eta", "xi")
        if any(isinstance(contract, MulticastContract) for contract in contracts.values())
        else ("eta",)
    )
    control = _incentives_with_weights(
        contracts, optimum, dict.fromkeys(weight_names, NEGLIGIBLE_WEIGHT), suspects
    )
    suspects = [i for i in suspects if _has_no_incentive_to_deviate(control[i])]
    if not suspects:
        return None
    first = next(iter(contracts.values()))
    current_weights = {name: float(getattr(first, name)) for name in weight_names}

    def is_small_enough(names: Iterable[str], factor: float) -> bool:
        chosen = {name: max(NEGLIGIBLE_WEIGHT, factor * current_weights[name]) for name in names}
        return all(
            _has_no_incentive_to_deviate(incentive)
            for incentive in _incentives_with_weights(contracts, optimum, chosen, suspects).values()
        )

    alone = [(name,) for name in weight_names if is_small_enough((name,), 0.0)]
    blamed = alone[0] if alone else weight_names
    # Search for the largest weights at which no agent would deviate or opt out. Recheck only the agents that
    # would do so now, because smaller weights only reduce the incentive.
    exponent = 0.0
    while not is_small_enough(blamed, 10.0**exponent):
        exponent -= 1.0
    low, high = exponent, exponent + 1.0
    for _ in range(BISECTION_STEPS):
        middle = 0.5 * (low + high)
        low, high = (middle, high) if is_small_enough(blamed, 10.0**middle) else (low, middle)
    agent = max(
        suspects,
        key=lambda i: max(incentives[i].relative_deviation_gain, incentives[i].relative_participation_loss),
    )
    tempted = incentives[agent].relative_deviation_gain > NEGLIGIBLE_GAIN
    return ExcessiveWeights(
        agent,
        incentives[agent].regret if tempted else 0.0,
        0.0 if tempted else -incentives[agent].payoff,
        blamed,
        {
            name: _floor_to_two_digits(10.0**low * current_weights[name] * math.sqrt(REGAINED_FRACTION))
            for name in blamed
        },
    )


def _incentives_with_weights(
    contracts: Mapping[AgentId, NetworkContract],
    optimum: NetworkOptimum,
    weights: Mapping[str, float],
    agents: Iterable[AgentId],
) -> dict[AgentId, AgentIncentives]:
    """Return the agents' incentives to deviate or opt out at the theoretical equilibrium, using the tax
    weights in ``weights`` instead of the configured ones.
    """
    reweighted = (
        {i: _contract_with_weights(contract, weights) for i, contract in contracts.items()}
        if weights
        else contracts
    )
    tables = best_response.with_cached_totals(
        reweighted, group_quotes_by_link(equilibrium_messages(reweighted, optimum))
    )
    min_limit = min(best_response.scaling_limits_by_link(reweighted, tables).values(), default=1.0)
    shares = {i: contract.share(tables, contract.factor(min_limit)) for i, contract in reweighted.items()}
    return measure_incentives(reweighted, tables, shares, agents)


def _contract_with_weights(contract: NetworkContract, weights: Mapping[str, float]) -> NetworkContract:
    changed = copy.copy(contract)
    for name, weight in weights.items():
        setattr(changed, name, weight)
    return changed


def _has_no_incentive_to_deviate(incentive: AgentIncentives) -> bool:
    return (
        incentive.relative_deviation_gain <= NEGLIGIBLE_GAIN
        and incentive.relative_participation_loss <= NEGLIGIBLE_GAIN
    )


def _floor_to_two_digits(number: float) -> float:
    """Round down to two significant digits."""
    step = 10.0 ** (math.floor(math.log10(number)) - 1)
    return float(f"{math.floor(number / step) * step:.2g}")
