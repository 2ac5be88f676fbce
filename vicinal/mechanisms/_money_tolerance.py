"""Advice on ``stopping.tolerance`` where it is relative to a sum of money, as for VCG taxes and devices."""

from __future__ import annotations

import math

# Central solves are trusted to this accuracy, so a run with a smaller tolerance may fail its checks.
CENTRAL_ACCURACY = 1e-10


def stated_tolerance(tolerance: float) -> float:
    """Return a tolerance that the user has chosen, and 0 for the default."""
    from vicinal.topologies.model import StoppingSection  # no module of this folder loads pydantic at import

    return 0.0 if tolerance == StoppingSection.model_fields["tolerance"].default else tolerance


def advise_tolerance(share: float, tolerance: float) -> str:
    """Return the setting that gives four digits of a quantity which is this ``share`` of the scale."""
    needed = max(min(1e-4 * share, 1e-2 * tolerance), CENTRAL_ACCURACY)
    return f"stopping.tolerance = 1e{math.floor(math.log10(needed))}"
