"""Recognise the utilities of one amount in agents' private inputs, without loading their numerics."""

from collections.abc import Mapping
from typing import Any

from vicinal.node.protocol._rules.function_inputs import UTILITY_FUNCTION_KEY, names_utility_function

# The loader adds these keys to such a utility: the most that its agent can get, which is None for a public
# good, and a typical share for the price search. Neither depends on the other agents' utilities. With
# several goods, both are lists.
MOST = "_most"
TYPICAL = "_typical"
# It adds these only to a function that it would otherwise refuse: the floor below which the function is not
# used, and the level of a public good above which it is not concave.
START = "_start"
END = "_end"
# It adds this only to a public good's or a market's function whose usual first range is too wide for an
# accurate fit.
FIRST_RANGE = "_first_range"
# It adds this only to a market's cost whose usual fit falls at 0. Without it, a fit keeps the bits of version
# 0.15, which an agent needs to replay its store.
FOLLOWS_POWER = "_follows_power"
# It adds this to a market's cost that is not 0 at 0: its value there.
CONSTANT = "_constant"
# It adds this to a public good's function that is also used at negative levels: the keys that it would add to
# the mirror image, which has the key MIRRORED.
BELOW_ZERO = "_below_zero"
MIRRORED = "_mirrored"
# It adds this to the utilities for a public good with several features, unless all floors are 0. None
# stands for no floor.
LEVEL_FLOORS = "_level_floors"
_ADDED_KEYS = (
    MOST,
    TYPICAL,
    START,
    END,
    FIRST_RANGE,
    FOLLOWS_POWER,
    CONSTANT,
    BELOW_ZERO,
    MIRRORED,
    LEVEL_FLOORS,
)


def find_code_names(utility: Mapping[str, Any]) -> dict[str, str]:
    """Return key -> ``module:name`` for a user's code. Beside a class, the other keys are its arguments."""
    keys = ("class",) if "class" in utility else ("function", "gradient")
    return {key: str(utility[key]) for key in keys if key in utility}


def without_range(utility: Mapping[str, Any], *others: str) -> dict[str, Any]:
    """Return a utility without the keys that the loader added, and without these others."""
    return {key: value for key, value in utility.items() if key not in (*_ADDED_KEYS, *others)}


def negate_utility(cost: Mapping[str, Any]) -> dict[str, Any]:
    """Return the concave utility that is the negative of a user's cost function."""
    return {**cost, "times": -cost.get("times", 1.0)}


def mirror_utility(utility: Mapping[str, Any]) -> dict[str, Any]:
    """Return the utility whose value at x is that of a public good's function at -x."""
    return {**without_range(utility), MOST: None, MIRRORED: True, **utility.get(BELOW_ZERO, {})}


def find_scalar_utility(private_input: object) -> dict[str, Any]:
    """Return the utility or cost with a range that a private input holds, or else an empty table."""
    if not isinstance(private_input, dict):
        return {}
    table = private_input.get("valuation") or private_input.get("cost") or private_input
    return table if isinstance(table, dict) and MOST in table else {}


def list_utility_functions(private_input: object) -> list[str]:
    """Return ``module:name`` for the function and the gradient in a private input."""
    if isinstance(private_input, dict) and names_utility_function(private_input.get("value")):
        return [private_input["value"][UTILITY_FUNCTION_KEY]]
    table = find_scalar_utility(private_input)
    return list(find_code_names(table).values()) if table.get("family") == "function" else []
