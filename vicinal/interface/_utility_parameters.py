"""The parameter names that identify a utility function in every environment: ``theta`` and ``sigma`` for a
quadratic utility, or ``w`` and ``s`` for a logarithmic one.
"""

from __future__ import annotations

from collections.abc import Mapping

FAMILY_PARAMETERS = {"quadratic": {"theta", "sigma"}, "log": {"w", "s"}}


def infer_utility_family(utility: Mapping[str, object]) -> object:
    """Return the functional form of a utility, such as quadratic. Use its ``family`` key if present, and
    otherwise infer the form from the parameter names. Return None if they match no form.
    """
    implied = (family for family, names in FAMILY_PARAMETERS.items() if utility and utility.keys() <= names)
    return utility.get("family", next(implied, None))
