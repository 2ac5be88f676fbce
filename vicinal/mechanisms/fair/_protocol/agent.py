"""The fair-sharing protocols: commit to a type, reveal it, and compute all shares and taxes locally."""

import math
from collections.abc import Generator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal.mechanisms.fair._protocol import unique_taxes
from vicinal.mechanisms.fair._protocol.nudges import nudge_payment
from vicinal.mechanisms.fair._protocol.outcome_rules import (
    build_common_prior,
    build_problem_with_reserve,
    build_sharing_problem,
    compute_shares_and_taxes,
    posted_price_outcome,
    tax_table_solver,
)
from vicinal.mechanisms.fair._protocol.reports import (
    InvalidTaxTable,
    commit_and_reveal_type,
    confirm_outcome_hash,
)
from vicinal.mechanisms.fair._protocol.schema import fair_input, fair_rules
from vicinal.mechanisms.fair._protocol.strategies import reported_type_index, requested_nudge
from vicinal.node.consensus.survey import survey
from vicinal.node.protocol import Say
from vicinal.node.protocol.errors import ComponentTooSmall
from vicinal.node.protocol.shapes import optional, reals

if TYPE_CHECKING:
    from vicinal.interface.strategies import Strategy
    from vicinal.mechanisms.fair._protocol.outcome_rules import SharingRule, TaxTableSolver
    from vicinal.mechanisms.fair._protocol.reports import ReportedTypes
    from vicinal.node.protocol import Heard
    from vicinal.node.protocol.agent_config import AgentConfig
    from vicinal.node.protocol.routes import Routes


@dataclass(frozen=True, slots=True)
class FairSharingResult:
    """One agent's result of fair sharing.

    Attributes:
        allocation, tax: its share (a single number) and its payment.
        kind: the index of the type that it reported, or imitated when buying.
        counts: the number of agents that reported each type; empty if there were no reports.
        agents, diameter: the size and diameter of the graph, from discovery.
        play_rounds: the number of rounds after discovery.
        satisfied: always True, because the outcome is exact.
        table: the taxes for all possible reports, if one agent computed such a table; otherwise empty.
    """

    allocation: tuple[float, ...]
    tax: float
    kind: int
    counts: tuple[int, ...]
    agents: int
    diameter: int
    play_rounds: int
    satisfied: bool = True
    table: tuple[float, ...] = ()


def sharing(
    config: AgentConfig, resume: object = None, strategy: Strategy | None = None
) -> Generator[Say, Heard, FairSharingResult]:
    """Run one agent: announce its type, then compute its share and tax from all agents' announced types.

    Args:
        config: the agent's configuration.
        resume: always None, because the protocol is replayed from the start after a crash.
        strategy: chooses the reported type; None reports the truth.
    """
    rules = fair_rules(config)
    kind = _reported_type_index(config, strategy)
    nudge = requested_nudge(strategy, int(fair_input(config)["kind"]), kind, rules.get("nudge", 0.0))
    solver = tax_table_solver(rules)
    known_routes = None
    table = tuple[float, ...]()
    if solver is not None:  # agree on the tax table before any agent reveals its type
        known_routes = yield from survey(config.agent)
        table = yield from agree_on_tax_table(config, known_routes, solver)
    routes, reports = yield from commit_and_reveal_type(config, known_routes, kind, nudge)
    outcome = compute_shares_and_taxes(rules, reports.counts, table)
    rounds = (1 if solver is None else 3) * routes.diameter
    adjustment = (0.0, 0.0)
    if reports.nudges:
        adjustment = _nudge_and_net_payment(config, reports, outcome, len(routes.agents))
    elif solver is unique_taxes:
        kinds, index = tuple(reports.kinds.values()), routes.agents.index(config.agent)
        adjustment = 0.0, table[unique_taxes.tax_index(len(outcome.shares), kinds, index)]
    return (
        yield from _confirm_and_build_result(
            config, routes, kind, outcome, reports.counts, rounds, table, adjustment
        )
    )


def buying(
    config: AgentConfig, resume: object = None, strategy: Strategy | None = None
) -> Generator[Say, Heard, FairSharingResult]:
    """Run one household under peak-load pricing. The household buys the amount of electricity that is best
    for it at the supplier's price. That price depends on the number of households.

    No types are revealed. The arguments are those of ``sharing``.
    """
    rules = fair_rules(config)
    routes = yield from survey(config.agent)
    kind, nobody = _reported_type_index(config, strategy), [0] * (len(rules["types"]) - 1)
    outcome = posted_price_outcome(rules, (len(routes.agents), *nobody))
    return (yield from _confirm_and_build_result(config, routes, kind, outcome, (), 0))


def _nudge_and_net_payment(
    config: AgentConfig, reports: ReportedTypes, outcome: SharingRule, agents: int
) -> tuple[float, float]:
    """Return the extra amount of the good that this agent requested, and its net payment for all agents'
    requests.

    The amount comes on top of its share. Each agent's payment is divided equally among the other agents.
    """
    rules = fair_rules(config)
    problem, max_nudge = build_problem_with_reserve(rules, agents), rules["nudge"]
    payments = {
        i: nudge_payment(problem, outcome.shares[k], k, reports.nudges[i], max_nudge)
        for i, k in reports.kinds.items()
    }
    payment = payments.pop(config.agent)
    return reports.nudges[config.agent], payment - math.fsum(payments.values()) / (agents - 1)


def agree_on_tax_table(
    config: AgentConfig, routes: Routes, solver: TaxTableSolver
) -> Generator[Say, Heard, tuple[float, ...]]:
    """Agree on a table of taxes for all possible type reports. The agent with the smallest id computes the
    table, and all agents relay and verify it.

    Raises:
        InvalidTaxTable, ComponentTooSmall: at every agent in the same round.
    """
    rules = fair_rules(config)
    if len(routes.agents) < 2:
        raise ComponentTooSmall("1 left in its component; redistributing taxes needs at least 2 agents")
    problem = build_sharing_problem(rules)
    common_prior = build_common_prior(rules)
    agents = len(routes.agents)
    first, size = routes.agents[0], solver.table_size(len(problem.types), agents)
    table: tuple[float, ...] | None = (
        solver.solve_tax_table(problem, common_prior, agents) if config.agent == first else None
    )

    accepts = optional(reals(size))

    for _ in range(routes.diameter):
        heard = yield Say(table, kind="taxes", accepts=accepts)
        table = table or next(
            (received for received in heard.messages.values() if received is not None), None
        )
    flaw: str | None = (
        "no taxes" if table is None else solver.why_table_is_invalid(problem, common_prior, agents, table)
    )
    if table is None or flaw is not None:
        raise InvalidTaxTable(f"agent {first} solved for {flaw}")
    return table


def _reported_type_index(config: AgentConfig, strategy: Strategy | None) -> int:
    true_type: int = fair_input(config)["kind"]
    if strategy is None:
        return true_type
    return reported_type_index(strategy, true_type, fair_rules(config)["types"])


def _confirm_and_build_result(
    config: AgentConfig,
    routes: Routes,
    kind: int,
    outcome: SharingRule,
    counts: tuple[int, ...],
    rounds: int,
    table: tuple[float, ...] = (),
    adjustment: tuple[float, float] = (0.0, 0.0),
) -> Generator[Say, Heard, FairSharingResult]:
    """Check that the neighbours computed the same shares and taxes, and return this agent's result.

    ``adjustment`` holds an amount and a tax to add to those of the agent's type.
    """
    amount, tax = outcome.shares[kind] + adjustment[0], outcome.taxes[kind] + adjustment[1]
    record = {"allocation": amount, "tax": tax} | ({"known": float(sum(counts))} if counts else {})
    yield from confirm_outcome_hash(config, (*counts, *outcome.shares, *outcome.taxes, *table), record)
    return FairSharingResult(
        allocation=(amount,),
        tax=tax,
        kind=kind,
        counts=counts,
        agents=len(routes.agents),
        diameter=routes.diameter,
        play_rounds=rounds + 1,
        table=table,
    )
