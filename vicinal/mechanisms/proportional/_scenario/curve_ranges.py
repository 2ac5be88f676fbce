"""Prepare a user's valuation or cost for the amounts that its player can trade.

A *curve* is a buyer's valuation or a seller's cost, as a function of the amount. Its ``parameters`` are the
dict that describes it in the scenario, which the functions here change in place. Its *range* is the amounts
from 0 to the most that its player can trade. A user's function gives only values, so its slopes come from a
*fit*: a smooth approximation of those values over the range.
"""

import math
from collections.abc import Mapping
from typing import Any

from vicinal.mechanisms.proportional._protocol.curves import OWN_COST, SLOPE_ROUNDING, build_curve
from vicinal.node.protocol._rules.utility_tables import (
    CONSTANT,
    FIRST_RANGE,
    FOLLOWS_POWER,
    MOST,
    negate_utility,
)


def is_fitted(parameters: Mapping[str, Any]) -> bool:
    """Return whether a curve is a user's function, whose slopes are fitted to its values."""
    return MOST in parameters and parameters["family"] in ("function", "custom")


def add_constant(cost: Any) -> None:
    """Write a cost's value at 0 into it. Validation names a value that is no finite number."""
    constant = build_curve(cost).value(0.0)
    if isinstance(constant, int | float) and math.isfinite(constant) and constant:
        cost[CONSTANT] = cost.get(CONSTANT, 0.0) + constant


def add_range(parameters: Any, most: float, *, buys: bool) -> None:
    """Write the most that a player can trade into the parameters of its curve.

    Raises:
        ValueError: if the curve falls in that range, a valuation is negative, or a user's function is not
            concave (for a buyer) or convex (for a seller).
    """
    parameters[MOST] = most
    try:
        _validate_range(parameters, buys=buys)
    except ValueError:
        if not refine_fit(parameters):
            raise


def refine_fit(parameters: Any) -> bool:
    """Fit a user's function again, more accurately next to the amount 0. Return whether that has given a
    new and valid curve; otherwise the parameters stay as they are.
    """
    from vicinal.node.utilities._function import find_finest_range

    if not is_fitted(parameters) or FIRST_RANGE in parameters:
        return False
    refined = {**parameters, FIRST_RANGE: find_finest_range(to_concave_utility(parameters))}
    if refined[FIRST_RANGE] == parameters[MOST]:
        return False
    try:
        _validate_range(refined, buys=parameters["form"] != OWN_COST)
    except ValueError:
        return False
    parameters.update(refined)
    return True


def to_concave_utility(parameters: Mapping[str, Any]) -> dict[str, Any]:
    """Return the utility of a valuation, or the negative of a cost."""
    utility = {key: value for key, value in parameters.items() if key not in ("form", CONSTANT)}
    return negate_utility(utility) if parameters["form"] == OWN_COST else utility


def _validate_range(parameters: Any, *, buys: bool) -> None:
    from vicinal.node.utilities._function import FunctionValuation
    from vicinal.node.utilities._function_checks import bound_slope_error, require_concave

    most = parameters[MOST]
    slope_error = 0.0
    if is_fitted(parameters):
        valuation = FunctionValuation(to_concave_utility(parameters), refit=True)
        if not buys and valuation.slope(0.0) > 0.0:
            parameters[FOLLOWS_POWER] = True
            valuation = FunctionValuation(to_concave_utility(parameters), refit=True)
        require_concave(valuation, most, "concave" if buys else "convex")
        if not buys:  # a constant hides the first part of a power such as x**2.2 in rounding
            slope_error = bound_slope_error(valuation, 0.0)
    if not buys:
        add_constant(parameters)
    curve = build_curve(parameters)
    rounding = SLOPE_ROUNDING * abs(curve.value(most))
    if buys and (first := curve.value(0.0)) < -rounding:
        raise ValueError(f"is {first:g} at x = 0; expected a valuation that is nowhere negative")
    flattest = most if buys else 0.0
    if (curve.slope(flattest) + slope_error) * most < -rounding:
        raise ValueError(f"falls at x = {flattest:g}; expected a curve that rises from x = 0")
