"""The outcome function of each mechanism: a share and a tax for each type.

These are pure functions of the public rules and the reported type counts. Agents use them to compute their
results, and the runner uses them to evaluate misreports.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

from vicinal.mechanisms.fair import alone, expected, nudges, tables
from vicinal.mechanisms.fair.allocation import SharingProblem, allocate
from vicinal.mechanisms.fair.beliefs import Beliefs
from vicinal.mechanisms.fair.dominant import HIGH, LOW, choice, witness
from vicinal.mechanisms.fair.posted import posted_price
from vicinal.node.protocol.errors import TooFew

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from vicinal.mechanisms.fair.schema import FairSharingRules
    from vicinal.mechanisms.fair.tables import Table

Counts = tuple[int, ...]


@dataclass(frozen=True, slots=True)
class SharingRule:
    """The share and the tax of each type, for one combination of reported types.

    Attributes:
        shares, taxes: the values for an agent of each type. A type that no agent reported has tax 0.
    """

    shares: tuple[float, ...]
    taxes: tuple[float, ...]


class TaxTableSolver(Protocol):
    """The functions of a module that computes and verifies a table of taxes."""

    def table_size(self, types: int, agents: int) -> int:
        """Return the number of entries in the table."""

    def solve_tax_table(self, setting: SharingProblem, beliefs: Beliefs, agents: int) -> Table:
        """Return the table that best deters agents from misreporting their types."""

    def smallest_misreport_loss(self, setting: SharingProblem, beliefs: Beliefs, agents: int, table: Table) -> float:
        """Return the smallest loss from a misreport. It is negative if a misreport is profitable."""

    def why_table_is_invalid(self, setting: SharingProblem, beliefs: Beliefs, agents: int, table: Table) -> str | None:
        """Describe why a table is invalid; return None if it is valid."""


def setting_of(rules: FairSharingRules) -> SharingProblem:
    """Build the sharing problem from the public rules."""
    return SharingProblem(
        form=rules["valuation"],
        types=tuple(rules["types"]),
        eps=rules.get("eps", 0.0),
        cost=rules["cost"],
        minimum=rules["minimum"],
        capacity=rules["capacity"],
        scaled=rules.get("scaled", False),
    )


def dominant(rules: FairSharingRules, counts: Counts) -> SharingRule:
    """Return fair shares, with taxes that make truthful reporting dominant.

    Raises:
        TooFew: if too few agents remain for truthful taxes to exist at this eps.
    """
    setting, agents, strict = setting_of(rules), sum(counts), rules["taxes"] == "strict"
    if (high := witness(setting, agents)) is not None:
        raise TooFew(
            f"{agents} left in its component: at eps = {setting.eps:g} no taxes make truthful reporting "
            f"optimal when {high} others are of the high type"
        )
    taxes = [
        choice(setting, agents, counts[HIGH] - (k == HIGH)).highest_truthful_taxes(strict=strict)[k] if counts[k] else 0.0
        for k in (LOW, HIGH)
    ]
    return SharingRule(allocate(setting, counts), tuple(taxes))


def clarke(rules: FairSharingRules, counts: Counts) -> SharingRule:
    """Return efficient shares with Clarke taxes. An agent's tax includes the cost of its minimum share."""
    setting = setting_of(rules)
    shares, best = allocate(setting, counts), setting.optimal_welfare(counts)
    taxes = [0.0] * len(counts)
    for k, n in enumerate(counts):
        if n:
            without = tuple(m - (j == k) for j, m in enumerate(counts))
            taxes[k] = setting.optimal_welfare(without) - (best - setting.value(shares[k], k))
    return SharingRule(shares, tuple(taxes))


def shared_setting(rules: FairSharingRules, agents: int) -> SharingProblem:
    """Build the sharing problem. If agents may request changes to their shares (nudges), reserve enough of
    the good to cover those requests.
    """
    most = rules.get("nudge", 0.0)
    return nudges.held_back(setting_of(rules), agents, most) if most else setting_of(rules)


def beliefs_of(rules: FairSharingRules) -> Beliefs:
    """Build the common prior from the public rules."""
    return Beliefs(tuple(rules["weather"]), tuple(map(tuple, rules["priors"])))


def bayesian(rules: FairSharingRules, counts: Counts, table: Table = ()) -> SharingRule:
    """Return fair shares, with taxes that make truthful reporting optimal in expectation.

    Args:
        table: the tax table, for correlated types.

    Raises:
        TooFew: if too few agents remain for truthful taxes to exist.
    """
    agents = sum(counts)
    if agents < 2:
        raise TooFew("1 left in its component; redistributing taxes needs at least 2 agents")
    try:
        taxes = expected_taxes(rules, counts, table)
    except expected.NotTruthful as error:
        raise TooFew(f"{agents} left in its component: {error}") from None
    shares = allocate(shared_setting(rules, agents), counts)
    return SharingRule(shares, tuple(t if n else 0.0 for t, n in zip(taxes, counts, strict=True)))


def expected_taxes(rules: FairSharingRules, counts: Counts, table: Table = ()) -> tuple[float, ...]:
    """Return each type's tax in the Bayesian mechanism. Raise ``NotTruthful`` if no taxes make truthful
    reporting optimal in expectation.
    """
    beliefs, agents = beliefs_of(rules), sum(counts)
    setting = shared_setting(rules, agents)
    if rules["taxes"] == "unique":
        # Return placeholders. With `taxes = "unique"`, agents of the same type pay different taxes, so
        # callers look up each agent's tax in the tax table.
        return (0.0,) * len(counts)
    if not beliefs.are_types_independent:
        return tables.taxes_of(table, counts)
    if rules["taxes"] == "balanced":
        return expected.balanced(setting, beliefs, counts)
    if rules["taxes"] == "least":
        return expected.least(setting, beliefs, agents, rules["margin"])
    return expected.most(setting, beliefs, counts, afterwards=rules["rationality"] == "ex-post")


def solver_of(rules: FairSharingRules) -> TaxTableSolver | None:
    """Return the module that computes and verifies the tax table, or None if no table is needed."""
    if rules["mechanism"] != "fair-bayesian":
        return None
    if rules["taxes"] == "unique":
        return alone
    return None if beliefs_of(rules).are_types_independent else tables


def posted(rules: FairSharingRules, counts: Counts) -> SharingRule:
    """Return each type's demand and payment at the supplier's price."""
    setting = setting_of(rules)
    price = posted_price(setting, beliefs_of(rules).prior, sum(counts))
    shares = tuple(setting.demand_at_price(price, k) for k in range(len(setting.types)))
    return SharingRule(shares, tuple(price * x for x in shares))


# Mechanism name -> outcome function.
RULES: Mapping[str, Callable[[FairSharingRules, Counts], SharingRule]] = {
    "fair": dominant,
    "fair-bayesian": bayesian,
    "clarke": clarke,
    "peak-price": posted,
}


def terms_of(rules: FairSharingRules, counts: Counts, table: Table = ()) -> SharingRule:
    """Return each type's share and tax under the mechanism named in the rules. ``table`` holds precomputed
    taxes, which only the Bayesian mechanism uses.
    """
    return bayesian(rules, counts, table) if table else RULES[rules["mechanism"]](rules, counts)
