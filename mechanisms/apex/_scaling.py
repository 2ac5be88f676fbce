"""Rescale amounts of tokens, so that APEX gives the same outcome for any size of the budget.

Under revision 2 of the rules, agents compute in multiples of the budget per round and convert to tokens only
to report. Rules without a revision are those of version 0.1, which computes in tokens.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Mapping


def is_revised(rules: Mapping[str, Any]) -> bool:
    """Return whether the rules have revision 2 or later. Rules written by version 0.1 have no revision."""
    return bool(rules.get("revision", 1) >= 2)


def token_unit(rules: Mapping[str, Any]) -> float:
    """Return the unit in which agents compute bids and charges, in tokens. It is the budget per round, or 1
    under the rules of version 0.1.
    """
    return float(rules["budget"]) if is_revised(rules) else 1.0


def rescale(rules: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the rules that affect bidding, with all amounts of tokens divided by ``token_unit``."""
    scaled = {key: value for key, value in rules.items() if key != "max_gain"}
    if is_revised(rules):
        for key in scaled.keys() & {"budget", "cap", "start", "beta"}:
            # Round away the error of the division. It would change the hash of the rules, on which the random
            # choice of the final outcome depends.
            scaled[key] = float(f"{rules[key] / rules['budget']:.12g}")
    return scaled
