"""The parameter names that identify a utility function in every environment: ``theta`` and ``sigma`` for a
quadratic utility, or ``w`` and ``s`` for a logarithmic one.
"""

from collections.abc import Mapping

from vicinal.node.utilities._valuations import VALUATION_FAMILIES

FAMILY_PARAMETERS = {"quadratic": {"theta", "sigma"}, "log": {"w", "s"}}
# The families that are defined only for one amount x >= 0.
SCALAR_FAMILIES = tuple(family for family in VALUATION_FAMILIES if family != "quadratic")


def infer_utility_family(utility: Mapping[str, object]) -> object:
    """Return the functional form of a utility, such as quadratic. Use its ``family`` key if present, and
    otherwise infer the form from the parameter names. Return None if they match no form.
    """
    if "function" in utility and "class" not in utility:
        return utility.get("family", "function")
    implied = (family for family, names in FAMILY_PARAMETERS.items() if utility and utility.keys() <= names)
    return utility.get("family", next(implied, None))


def is_scalar_utility(utility: Mapping[str, object]) -> bool:
    """Return whether a table describes a user's function or one of ``SCALAR_FAMILIES``."""
    return "class" not in utility and infer_utility_family(utility) in ("function", *SCALAR_FAMILIES)
