"""Reading and validation of a scenario's floors and ceilings on shares."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from vicinal.interface.errors import Invalid, Problem, format_name_list
from vicinal.interface.suggestions import did_you_mean
from vicinal.node.utilities import build

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.interface.game import PrivateInput
    from vicinal.mechanisms.goods._scenario.sections import PrivateGoodsSection
    from vicinal.topologies._sections.value_types import PerGood

BOUND_KEYS = ("floor", "ceiling")


def add_share_bounds(
    environment: PrivateGoodsSection, own: Mapping[str, PrivateInput]
) -> dict[str, PrivateInput]:
    """Return each agent's utility description with its floor and ceiling added.

    Raises:
        Invalid: if the bounds are infeasible or a utility is not separable. The message names key and agent.
    """
    found = {i: dict(utility) for i, utility in own.items()}
    if not environment.bounded:
        return found
    for key in BOUND_KEYS:
        general, single = getattr(environment, key), getattr(environment, f"{key}s") or {}
        for i in single:
            if i not in own:
                expected = f"one of {format_name_list(list(own))}{did_you_mean(i, list(own))}"
                raise Invalid(Problem(f"environment.{key}s.{i}", "no such agent in the topology", expected))
        for i, utility in found.items():
            named = f"environment.{key}s.{i}" if i in single else f"environment.{key}"
            if (value := single.get(i, general)) is not None:
                utility[key] = _one_value_per_good(environment, value, named)
    for i, utility in found.items():
        try:
            separable = build(utility).separable
        except ValueError as error:
            raise Invalid(Problem("environment.floor", f"agent {i}: {error}", "valid bounds")) from None
        if not separable:
            expected = "separable utilities, or no floors and ceilings"
            raise Invalid(Problem("utilities", f"goods depend on each other for agent {i}", expected))
    for k, capacity in enumerate(environment.capacities):
        low = math.fsum(u["floor"][k] if "floor" in u else -math.inf for u in found.values())
        high = math.fsum(u["ceiling"][k] if "ceiling" in u else math.inf for u in found.values())
        rounding = 4.0 * math.ulp(capacity)
        if capacity < low - rounding or (capacity > high + rounding and not environment.at_most):
            side = ("floors", low, "at most") if capacity < low else ("ceilings", high, "at least")
            hint = "" if capacity < low else ", or environment.at_most = true"
            raise Invalid(
                Problem(
                    f"environment.{side[0][:-1]}",
                    f"all {side[0]} of good {k} add up to {side[1]:.6g}",
                    f"a sum of {side[2]} its capacity, {capacity:.6g}{hint}",
                )
            )
    return found


def strip_share_bounds(own: Mapping[str, PrivateInput]) -> dict[str, PrivateInput]:
    """Return the utility descriptions without floors and ceilings."""
    return {i: {key: v for key, v in utility.items() if key not in BOUND_KEYS} for i, utility in own.items()}


def _one_value_per_good(environment: PrivateGoodsSection, value: PerGood, key: str) -> list[float]:
    if not isinstance(value, tuple):
        return [value] * environment.goods
    if len(value) != environment.goods:
        expected = f"{environment.goods}, one per {environment.each}, or a single number"
        raise Invalid(Problem(key, f"got {len(value)} numbers", expected))
    return list(value)
