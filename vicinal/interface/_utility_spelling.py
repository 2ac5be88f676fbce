"""The spelling of utilities that all environments share: ``theta`` and ``sigma``, or ``w`` and ``s``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Mapping

PARAMETERS = {"quadratic": {"theta", "sigma"}, "log": {"w", "s"}}


def infer_family(utility: Mapping[str, Any]) -> Any:
    """Return the stated family of a utility, or else the one that its parameters imply, or else None."""
    implied = (family for family, names in PARAMETERS.items() if utility and utility.keys() <= names)
    return utility.get("family", next(implied, None))
