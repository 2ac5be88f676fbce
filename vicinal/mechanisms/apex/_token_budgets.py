"""Validate the key ``mechanism.token_budgets``, and split it into a mean budget and each agent's share."""

import statistics
from collections.abc import Iterable, Mapping

from vicinal.interface.errors import format_name_list, invalid

# The largest budget may be this many times the smallest. No bid is below ``MIN_BID`` times the mean budget,
# so a poorer agent could not pace its spending.
MAX_BUDGET_RATIO = 1000.0
# Budgets lie within this factor of 1, so that their products with bids and rounds stay finite and positive.
_MAX_MAGNITUDE = 1e100


def require_valid_budgets(budgets: Mapping[str, float], agents: Iterable[str]) -> None:
    """Check that every agent has a budget, and that the budgets are usable. Further names are allowed,
    because agents may have left.

    Raises:
        Invalid: naming the agents concerned.
    """
    key = "mechanism.token_budgets"
    if missing := [agent for agent in agents if agent not in budgets]:
        raise invalid(key, f"has no entry for {format_name_list(missing)}", "a budget for every agent")
    for agent, budget in budgets.items():
        if not 1 / _MAX_MAGNITUDE <= budget <= _MAX_MAGNITUDE:
            expected = f"a number > 0, from {1 / _MAX_MAGNITUDE:g} to {_MAX_MAGNITUDE:g}"
            raise invalid(f"{key}.{agent}", f"got {budget:g}", expected)
    poorest = min(budgets, key=budgets.__getitem__)
    richest = max(budgets, key=budgets.__getitem__)
    if budgets[richest] > MAX_BUDGET_RATIO * budgets[poorest]:
        got = f"got {budgets[poorest]:g} for {poorest} and {budgets[richest]:g} for {richest}"
        raise invalid(key, got, f"budgets within a factor of {MAX_BUDGET_RATIO:g}")


def split_budgets(budgets: Mapping[str, float] | None) -> tuple[float, dict[str, float]]:
    """Return the mean budget, and each agent's budget as a multiple of it.

    There are no shares if all budgets are equal, so that such a run has the rules of one without the key.
    """
    if not budgets:
        return 1.0, {}
    mean = float(statistics.mean(budgets.values()))  # exact for equal budgets, unlike a sum of floats
    if len(set(budgets.values())) == 1:
        return mean, {}
    # Shares are hashed to seed the final draw. Round them, so that the unit of the budgets does not matter.
    return mean, {agent: float(f"{budgets[agent] / mean:.12g}") for agent in sorted(budgets)}
