"""Notices that a run's prices have not converged in time, or are other than the planner's."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from vicinal.node._notice import Notice

if TYPE_CHECKING:
    from vicinal.runner._judge.result import Result

# Prices differ if they are apart by this share of the larger one. It is a plain choice.
_LEAST_DIFFERENCE = 0.01


def describe_round_limit(result: Result, limit: int | None) -> Iterator[str]:
    """Yield a notice if the price rule "fast" has used up ``stopping.max_rounds``, which is ``limit``."""
    if limit is not None and result._is_unconverged and result.numbers.get("price_rule") == "fast":
        text = (
            f"the prices have not converged within stopping.max_rounds = {limit}. Raise that, or set "
            'mechanism.prices = "adaptive", which is faster if links have different units, '
            "or if a flow takes nearly all or nothing of a link"
        )
        yield Notice("round-limit", text)


def describe_other_prices(numbers: Mapping[str, Any]) -> Iterator[str]:
    """Yield a notice if the allocation is optimal, but a link's quoted price is not its multiplier."""
    total = math.fsum(abs(amount) for (amount,) in numbers["allocation"].values())
    if not total or not numbers["allocation_error"] <= numbers["tolerance"]:
        return
    # A link with room has the price 0, so the run's accuracy needs another scale: the worth of one unit.
    worth = numbers.get("satiated_scale", numbers["welfare_scale"])
    inaccuracy = math.sqrt(numbers["tolerance"]) * worth / total
    quoted, planned = numbers["quoted_prices"], numbers["link_prices"]
    differences = {
        link: abs(price - planned[link])
        for link, price in quoted.items()
        if link in planned
        and not math.isclose(price, planned[link], rel_tol=_LEAST_DIFFERENCE, abs_tol=inaccuracy)
    }
    if not differences:
        return
    link = max(differences, key=differences.__getitem__)
    count = f" They differ on {len(differences)} links." if len(differences) > 1 else ""
    text = (
        f"on link {link}, the agents quoted the price {quoted[link]:.4g}, "
        f"but the planner's is {planned[link]:.4g}.{count} "
        "A link with one user is free. "
        "Where several prices support the optimum, the quotes depend on mechanism.prices. "
        "The taxes rest on quoted_prices, not on link_prices"
    )
    yield Notice("mechanism-caveat", text)
