"""The table that stands for a function among the private inputs of a ``DirectMechanism``."""

from typing import Any, TypeGuard

UTILITY_FUNCTION_KEY = "utility_function"  # has its ``module:name``; the key ``times`` multiplies it


def names_utility_function(value: object) -> TypeGuard[dict[str, Any]]:
    """Return whether an agent's input is such a table."""
    return isinstance(value, dict) and isinstance(value.get(UTILITY_FUNCTION_KEY), str)
