"""The last step of VCG payments: sum the taxes, spread any failure, and build the agent's result."""

from collections.abc import Generator, Mapping
from dataclasses import dataclass, fields, make_dataclass, replace
from functools import cache
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.interface._lookup.payment_rules import VCG_RULES
from vicinal.node.consensus._tree_aggregation import TreeAggregation, aggregate_over_tree

if TYPE_CHECKING:
    from vicinal.node.consensus.spanning_tree import ConvergecastResult
    from vicinal.node.protocol import AgentConfig, AgentId, Heard, Say

FAILED_ELSEWHERE = "no VCG payments, because another agent could not compute its own"


@dataclass(frozen=True)
class NoTax:
    """The reason why an agent could not compute its tax."""

    reason: str


@dataclass(frozen=True)
class VcgPayment:
    """One agent's payment. If any agent could not compute its tax, nobody pays.

    Attributes:
        imbalance: the sum of the VCG taxes before any sharing; a negative one is a deficit.
        failure: the reason why nobody pays, or None.
    """

    tax: float = 0.0
    imbalance: float = 0.0
    failure: str | None = None


def remove_vcg_rules(rules: Mapping[str, Any]) -> dict[str, Any]:
    """Return the public rules of the market whose tax the VCG payments replace, if they ask for any."""
    if rules.get("payments") not in VCG_RULES:
        return dict(rules)
    return {key: x for key, x in rules.items() if key not in ("life", "payments", "price_cap")}


def configure_market(config: AgentConfig) -> AgentConfig:
    """Return an agent's configuration for the market whose tax the VCG payments replace."""
    return replace(config, rules=remove_vcg_rules(config.rules))


def settle_taxes(
    tree: ConvergecastResult, me: AgentId, tax: float | NoTax, rule: str
) -> Generator[Say, Heard, VcgPayment]:
    """Sum the taxes of all agents. With the ``rule`` "vcg-balanced", share that sum equally among them."""
    contribution = 0.0 if isinstance(tax, NoTax) else tax
    aggregation = TreeAggregation([np.array([contribution])], [float(isinstance(tax, NoTax))])
    (total,), (failed,) = yield from aggregate_over_tree(tree, aggregation)
    if isinstance(tax, NoTax):
        return VcgPayment(failure=f"no VCG payments for agent {me}: {tax.reason}")
    if failed:
        return VcgPayment(failure=FAILED_ELSEWHERE)
    imbalance = float(total[0]) + 0.0
    return VcgPayment(
        contribution - (imbalance / tree.agents if rule == "vcg-balanced" else 0.0) + 0.0, imbalance
    )


def replace_tax(market: Any, payment: VcgPayment) -> Any:
    """Return an agent's result of the market with the VCG tax, and with ``market_tax`` and ``imbalance``."""
    values = {field.name: getattr(market, field.name) for field in fields(market)}
    values |= {"tax": payment.tax, "market_tax": market.tax, "imbalance": payment.imbalance}
    if payment.failure is not None and market.satisfied and market.stalled is None:
        values |= {"satisfied": False, "stalled": payment.failure}
    return _extend_result_class(market.__class__)(**values)


@cache
def _extend_result_class(market: type) -> type:
    extra = [("market_tax", float), ("imbalance", float)]
    return make_dataclass(f"Vcg{market.__name__}", extra, bases=(market,), frozen=True, kw_only=True)
