"""The fair-sharing protocols: commit to a type, reveal it, and compute all shares and taxes locally."""

from __future__ import annotations

import math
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
    from collections.abc import Generator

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
    part: AgentConfig, resume: object = None, strategy: Strategy | None = None
) -> Generator[Say, Heard, FairSharingResult]:
    """Run one agent: announce its type, then compute its share and tax from all agents' announced types.

    Args:
        part: the agent's configuration.
        resume: always None, because the protocol is replayed from the start after a crash.
        strategy: chooses the reported type; None reports the truth.
    """
    rules = fair_rules(part)
    kind = _reported_type_index(part, strategy)
    nudge = requested_nudge(strategy, int(fair_input(part)["kind"]), kind, rules.get("nudge", 0.0))
    solver = tax_table_solver(rules)
    known = None
    table = tuple[float, ...]()
    if solver is not None:  # agree on the tax table before any agent reveals its type
        known = yield from survey(part.agent)
        table = yield from agree_on_tax_table(part, known, solver)
    routes, heard = yield from commit_and_reveal_type(part, known, kind, nudge)
    terms = compute_shares_and_taxes(rules, heard.counts, table)
    rounds = (1 if solver is None else 3) * routes.diameter
    more = (0.0, 0.0)
    if heard.nudges:
        more = _nudge_and_net_payment(part, heard, terms, len(routes.agents))
    elif solver is unique_taxes:
        kinds, index = tuple(heard.kinds.values()), routes.agents.index(part.agent)
        more = 0.0, table[unique_taxes.tax_index(len(terms.shares), kinds, index)]
    return (
        yield from _confirm_and_build_result(part, routes, kind, terms, heard.counts, rounds, table, more)
    )


def buying(
    part: AgentConfig, resume: object = None, strategy: Strategy | None = None
) -> Generator[Say, Heard, FairSharingResult]:
    """Run one household under peak-load pricing. The household buys the amount of electricity that is best
    for it at the supplier's price. That price depends on the number of households.

    No types are revealed. The arguments are those of ``sharing``.
    """
    rules = fair_rules(part)
    routes = yield from survey(part.agent)
    kind, nobody = _reported_type_index(part, strategy), [0] * (len(rules["types"]) - 1)
    terms = posted_price_outcome(rules, (len(routes.agents), *nobody))
    return (yield from _confirm_and_build_result(part, routes, kind, terms, (), 0))


def _nudge_and_net_payment(
    part: AgentConfig, heard: ReportedTypes, terms: SharingRule, agents: int
) -> tuple[float, float]:
    """Return the extra amount of the good that this agent requested, and its net payment for all agents'
    requests.

    The amount comes on top of its share. Each agent's payment is divided equally among the other agents.
    """
    rules = fair_rules(part)
    setting, most = build_problem_with_reserve(rules, agents), rules["nudge"]
    paid = {
        i: nudge_payment(setting, terms.shares[k], k, heard.nudges[i], most) for i, k in heard.kinds.items()
    }
    own = paid.pop(part.agent)
    return heard.nudges[part.agent], own - math.fsum(paid.values()) / (agents - 1)


def agree_on_tax_table(
    part: AgentConfig, routes: Routes, solver: TaxTableSolver
) -> Generator[Say, Heard, tuple[float, ...]]:
    """Agree on a table of taxes for all possible type reports. The agent with the smallest id computes the
    table, and all agents relay and verify it.

    Raises:
        InvalidTaxTable, ComponentTooSmall: at every agent in the same round.
    """
    rules = fair_rules(part)
    if len(routes.agents) < 2:
        raise ComponentTooSmall("1 left in its component; redistributing taxes needs at least 2 agents")
    setting = build_sharing_problem(rules)
    beliefs = build_common_prior(rules)
    agents = len(routes.agents)
    first, size = routes.agents[0], solver.table_size(len(setting.types), agents)
    table: tuple[float, ...] | None = (
        solver.solve_tax_table(setting, beliefs, agents) if part.agent == first else None
    )

    accepts = optional(reals(size))

    for _ in range(routes.diameter):
        heard = yield Say(table, kind="taxes", accepts=accepts)
        table = table or next((theirs for theirs in heard.messages.values() if theirs is not None), None)
    wrong: str | None = (
        "no taxes" if table is None else solver.why_table_is_invalid(setting, beliefs, agents, table)
    )
    if table is None or wrong is not None:
        raise InvalidTaxTable(f"agent {first} solved for {wrong}")
    return table


def _reported_type_index(part: AgentConfig, strategy: Strategy | None) -> int:
    own: int = fair_input(part)["kind"]
    return own if strategy is None else reported_type_index(strategy, own, fair_rules(part)["types"])


def _confirm_and_build_result(
    part: AgentConfig,
    routes: Routes,
    kind: int,
    terms: SharingRule,
    counts: tuple[int, ...],
    rounds: int,
    table: tuple[float, ...] = (),
    more: tuple[float, float] = (0.0, 0.0),
) -> Generator[Say, Heard, FairSharingResult]:
    """Check that the neighbours computed the same shares and taxes, and return this agent's result.

    ``more`` holds an amount and a tax to add to those of the agent's type.
    """
    amount, tax = terms.shares[kind] + more[0], terms.taxes[kind] + more[1]
    record = {"allocation": amount, "tax": tax} | ({"known": float(sum(counts))} if counts else {})
    yield from confirm_outcome_hash(part, (*counts, *terms.shares, *terms.taxes, *table), record)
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
