"""Rescale amounts of tokens, so that APEX gives the same outcome for any size of the budget.

Agents compute in multiples of the budget per round, and convert to tokens only to report.
"""

from typing import TYPE_CHECKING

from vicinal.mechanisms.apex._protocol.schema import typed_rules

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._protocol.schema import ApexRules


def tokens_per_unit(rules: ApexRules) -> float:
    """Return the unit of the agents' bids and charges, in tokens. It is the budget per round."""
    return float(rules["budget"])


def budget_share(rules: ApexRules, agent: str | None) -> float:
    """Return an agent's budget as a multiple of the mean budget. None stands for an agent with the mean."""
    return rules["budget_shares"][agent] if agent is not None and "budget_shares" in rules else 1.0


def rescale_token_amounts(rules: ApexRules) -> ApexRules:
    """Return the rules that affect bidding, with all amounts of tokens divided by ``tokens_per_unit``."""
    scaled = {key: value for key, value in rules.items() if key != "max_gain"}
    # Round the rescaled amounts, so that they are identical for every budget size. These amounts are hashed
    # to seed the final random draw, so even a floating-point error could change the outcome.
    for key in ("budget", "cap", "start", "beta", "final_beta"):
        if key in rules:
            scaled[key] = float(f"{rules[key] / rules['budget']:.12g}")
    return typed_rules(scaled)
