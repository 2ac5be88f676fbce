"""Rescale amounts of tokens, so that APEX gives the same outcome for any size of the budget.

Under revision 2 of the rules, agents compute in multiples of the budget per round and convert to tokens only
to report. Rules without a revision are those of version 0.1, which computes in tokens. Its stored runs are
checked by them, and ``vicinal reproduce apex`` plays them.
"""

from typing import TYPE_CHECKING

from vicinal.mechanisms.apex._protocol.schema import typed_rules

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._protocol.schema import ApexRules


def uses_current_revision(rules: ApexRules) -> bool:
    """Return whether a run uses the current APEX rules (revision 2 or later). The rules of version 0.1
    have no revision number, and count as revision 1.
    """
    return rules.get("revision", 1) >= 2


def tokens_per_unit(rules: ApexRules) -> float:
    """Return how many tokens make up one unit in the agents' internal arithmetic.

    Bids and charges are computed in this unit. It is the budget per round, or 1 under the rules of version
    0.1.
    """
    return float(rules["budget"]) if uses_current_revision(rules) else 1.0


def budget_share(rules: ApexRules, agent: str | None) -> float:
    """Return an agent's budget as a multiple of the mean budget. None stands for an agent with the mean."""
    return rules["budget_shares"][agent] if agent is not None and "budget_shares" in rules else 1.0


def rescale_token_amounts(rules: ApexRules) -> ApexRules:
    """Return the rules that affect bidding, with all amounts of tokens divided by ``tokens_per_unit``."""
    scaled = {key: value for key, value in rules.items() if key != "max_gain"}
    if uses_current_revision(rules):
        # Round the rescaled amounts, so that they are identical for every budget size. These amounts are
        # hashed to seed the final random draw, so even a floating-point error could change the outcome.
        for key in ("budget", "cap", "start", "beta", "final_beta"):
            if key in rules:
                scaled[key] = float(f"{rules[key] / rules['budget']:.12g}")
    return typed_rules(scaled)
