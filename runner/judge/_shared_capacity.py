"""Check that the components of a split network do not hand out one capacity twice.

A mechanism's own judge sees one component at a time, so it cannot detect this.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

from vicinal.interface._comparison import relative
from vicinal.interface.checks import Check, measured

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from vicinal.interface.game import Results
    from vicinal.topologies import LoadedScenario

# The fraction by which rounding may push the total use above a capacity. A mechanism's stopping tolerance
# replaces this limit if it is larger.
_ROUNDING = 1e-9


def measure_shared_capacity(loaded: LoadedScenario, components: Sequence[Results]) -> dict[str, Any] | None:
    """Return the total use and the capacity of the resource that the components of a split network together
    overuse the most. Return None if no two components use the same resource.
    """
    if len(components) < 2:
        return None
    game = loaded.game()
    uses = [loaded.environment.capacity_use(game, results) for results in components]
    stopping = game.rules.get("stopping", {})
    user_scale = len(game.own) * (stopping.get("scale") or 0.0)  # each share may be off by tolerance * scale
    shared: list[dict[str, Any]] = []
    for name, (_, capacity) in uses[0].items():
        amounts = [use[name][0] for use in uses if use[name][0] != 0.0]
        if len(amounts) > 1 and capacity != 0.0:  # a capacity of 0 cannot be handed out twice
            used = math.fsum(amounts)
            excess = relative(max(used - capacity, 0.0), capacity, user_scale)
            shared.append({"resource": name, "used": used, "capacity": capacity, "excess": excess})
    if not shared:
        return None
    return max(shared, key=lambda resource: resource["excess"]) | {
        "tolerance": max(stopping.get("tolerance") or 0.0, _ROUNDING),
        "remedy": _suggest_remedy(loaded),
    }


def _suggest_remedy(loaded: LoadedScenario) -> str | None:
    recovery = loaded.spec.recovery
    if recovery.capacity == "members":
        return None
    if loaded._why_indivisible() is None:
        return 'set recovery.capacity = "members"'
    return 'set recovery.on_down = "wait"' if recovery.on_down == "continue" else "keep the graph connected"


def judge_shared_capacity(numbers: Mapping[str, Any]) -> Check:
    """Return a check that fails if the components of a split network together exceed a resource's capacity.
    ``numbers`` comes from ``measure_shared_capacity``.
    """
    excess, tolerance, remedy = numbers["excess"], numbers["tolerance"], numbers["remedy"]
    value, flaw = f"{numbers['used']:.6g} of {numbers['capacity']:.6g}", None
    if excess > tolerance:
        flaw = f"{numbers['resource']}: the components together use {value}"
        flaw += f" ({remedy})" if remedy else ""
    reason = "use beyond a capacity, summed over all components, relative to that capacity"
    return measured("shared-capacity", excess, tolerance, reason, flaw, value=value, group="all components")
