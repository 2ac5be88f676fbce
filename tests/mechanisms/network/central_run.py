"""Run the network mechanisms centrally, without messages, to get results with which the distributed protocol
can be compared.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal.mechanisms.network._protocol.contracts.contract import (
    NO_LIMIT,
    AllocationAndTax,
    group_quotes_by_link,
)

if TYPE_CHECKING:
    from vicinal.mechanisms.network._protocol.contracts.contract import Quotes, Table
    from vicinal.mechanisms.network._protocol.prices.fallback import PriceRuleFallback
    from vicinal.mechanisms.network._protocol.prices.price_taker import GapContribution, PriceTaker
    from vicinal.node.protocol.agent_config import AgentId

QuoteProfile = dict[str, "Table"]


@dataclass(frozen=True, slots=True)
class CentralIteration:
    """All agents' messages, allocations and taxes in one iteration of the mechanism.

    Attributes:
        tables: each channel's entries, sorted by member.
        factor: the common factor.
        shares: each agent's allocation and tax.
        gap: a proved bound on the welfare loss: N times the largest contribution of any agent.
        claims: each agent's data for deriving its accuracy from the gap.
        residual: the largest projected excess demand, relative to its channel's capacity.
    """

    tables: Mapping[str, Table]
    factor: float
    shares: Mapping[AgentId, AllocationAndTax]
    gap: float
    claims: Mapping[AgentId, GapContribution]
    residual: float


def run_centrally(
    takers: Mapping[AgentId, PriceTaker], moves: int = 1, fallback: PriceRuleFallback | None = None
) -> Iterator[CentralIteration]:
    """Run all agents' price updates indefinitely, and yield the messages and outcome of each iteration.

    Args:
        takers: each agent's behaviour, which is updated in place.
        moves: the number of price moves per step, at least 1.
        fallback: decides when to switch to the provably convergent rule; None never switches.
    """
    guess = 1.0
    agents = sorted(takers)
    rule, previous_gap = takers[agents[0]].dynamics, NO_LIMIT
    while True:
        tables = group_quotes_by_link({i: takers[i].announce(guess) for i in agents})
        local_tables = {i: takers[i].preprocess_tables(tables) for i in agents}
        min_limit = min(
            (limit for i in agents for limit in takers[i].contract.limits(local_tables[i]).values()),
            default=NO_LIMIT,
        )
        factor = takers[agents[0]].contract.factor(min_limit)
        shares = {i: takers[i].contract.share(local_tables[i], factor) for i in agents}
        contributions = {i: takers[i].gap_contribution(local_tables[i], min_limit) for i in agents}
        claims = {i: claim for i, (claim, _) in contributions.items()}
        gap = len(agents) * max(gap_term for _, gap_term in contributions.values())
        summaries = {
            name: summary for i in agents for name, summary in takers[i].newton_summaries(tables).items()
        }
        for i in agents:
            takers[i].process_summaries({name: summaries[name] for name in sorted(summaries)})
        residual = max(takers[i].update(local_tables[i]) for i in agents)
        guess = factor
        for _ in range(moves - 1):
            move_tables = group_quotes_by_link({i: takers[i].announce(guess) for i in agents})
            for i in agents:
                takers[i].update(takers[i].preprocess_tables(move_tables))
        # Choose the price rule from the previous iteration's duality gap. This matches the distributed
        # protocol, in which agents learn each gap one iteration late.
        if fallback is not None and fallback.observe_gap(previous_gap, moves):
            for i in agents:
                takers[i].switch_rule(rule.fallback_settings)
        previous_gap = gap
        yield CentralIteration(tables, factor, shares, gap, claims, residual)


def compute_final_taxes(
    takers: Mapping[AgentId, PriceTaker], step: CentralIteration
) -> tuple[QuoteProfile, dict[AgentId, AllocationAndTax]]:
    """Compute the final taxes for the allocation of ``step``. Return the agents' final demands and prices
    by link, and each agent's allocation and tax.

    Args:
        takers: each agent's behaviour when the run stops: two steps after ``step`` if its accuracy was
            proved, and otherwise one step after it.
        step: the step to settle. Its allocations do not change.
    """
    agents, shares = sorted(takers), step.shares
    final_quotes: dict[AgentId, Quotes] = {}
    for i in agents:
        quotes = {name: step.tables[name][i] for name in takers[i].contract.channels}
        final_quotes[i] = takers[i].settlement_quotes(
            takers[i].contract.settled(quotes, shares[i].allocation, step.factor)
        )
    tables, outcomes = group_quotes_by_link(final_quotes), dict["AgentId", AllocationAndTax]()
    for i in agents:
        contract = takers[i].contract
        tax = contract.share(takers[i].preprocess_tables(tables), contract.closing(step.factor)).tax
        outcomes[i] = AllocationAndTax(shares[i].allocation, tax)
    return tables, outcomes
