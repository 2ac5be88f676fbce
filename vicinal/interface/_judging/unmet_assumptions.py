"""Fail a run whose outcome shows that it has solved another problem than its scenario states.

A default may have limited the outcome, or the outcome may lie outside what the scenario seems to allow. The
environment describes such flaws, and the result keeps them among its numbers.
"""

import math
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from vicinal.interface.checks import Check, measured

if TYPE_CHECKING:
    from vicinal.topologies.model import Scenario

UNMET_ASSUMPTIONS = "unmet_assumptions"  # check's name -> flaw
_UNMET = "unmet"


def check_assumptions(numbers: Mapping[str, Any]) -> list[Check]:
    """Return a failed check for each unmet assumption in a result's numbers."""
    reason = "the outcome must rest only on what the scenario states"
    flaws = numbers.get(UNMET_ASSUMPTIONS, {})
    return [measured(name, 1.0, 0.0, reason, flaw, value=_UNMET) for name, flaw in flaws.items()]


def is_unmet_assumption(check: Check) -> bool:
    """Return whether ``check_assumptions`` has made a check."""
    return check.value == _UNMET


def describe_exceeded_cap(spec: Scenario, prices: Iterable[Iterable[float]]) -> dict[str, str]:
    """Return the flaw of a price above ``price_cap``, which market payments do not limit in a single run."""
    cap = spec.environment.price_cap
    if cap is None or getattr(spec.mechanism, "payments", None) not in (None, "market"):
        return {}
    highest = max((price for row in prices for price in row), default=0.0)
    # A price can be less accurate than the allocation, so one that is at the cap gets some room.
    if highest <= cap * (1.0 + math.sqrt(spec.stopping.tolerance)):
        return {}
    flaw = (
        f"the price {highest:.6g} exceeds environment.price_cap = {cap:g}, and a single run with market "
        "payments does not ration; raise the cap, or remove it"
    )
    return {"price-cap": flaw}
