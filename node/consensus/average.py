"""The result type, input limits and measurements shared by the averaging protocols.

Each protocol runs until its stopping rule decides to stop, or for ``max_rounds``. Without a ``tolerance`` it
reports its estimate, for the ``windows`` rule. With one it reports whether the neighbours' estimates are
within it, for the ``counters`` rule. A local residual of ``tol`` bounds the global spread only by ``D tol``,
so counters need ``tol / D``. Windows measure the spread directly.
"""

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TypeGuard

# An agent that has no estimate reports this value to keep the agents from stopping. It cannot report None,
# because the stopping rule reads None as "unchanged" and would use an outdated estimate.
NO_ESTIMATE = math.inf
# A fixed tolerance, or a function from the number of completed rounds to the tolerance in force.
Tolerance = float | Callable[[int], float]


@dataclass(frozen=True, slots=True)
class AverageResult:
    """One agent's result of an averaging protocol.

    Attributes:
        estimate: the last valid estimate, or None if there was none. Depending on the protocol it estimates
            the mean, the sum or a value within the range of the inputs.
        rounds: the number of averaging rounds; the same at every agent in rounds mode.
        agreed: whether the stopping rule detected convergence; False after ``max_rounds`` or a stall.
        stalled: the reason for a stall.
    """

    estimate: float | None
    rounds: int
    agreed: bool
    stalled: str | None = None


# Doubles overflow at 2^1024, and these limits keep averaging below that. Larger inputs and larger received
# values are rejected. Honest messages always stay below MAX_PLAUSIBLE_MAGNITUDE.
MAX_INPUT_MAGNITUDE = 2.0**960
MAX_PLAUSIBLE_MAGNITUDE = 2.0**1000
# Agents set aside what is irrelevant to a mean, a relay's placeholder or the inputs' common offset, if it
# makes their scale more than this many times as large. A smaller factor costs a default run at most a
# thousandth of the range.
MAX_SCALE_INFLATION = 1000.0
# Rounding is taken to move a mean by up to this many steps of a float64. The running sums of ``ratio`` lose
# dozens in a hundred rounds, and ever more in longer runs.
MAX_DRIFT_ULPS = 1e6


def is_within(residual: float, tolerance: Tolerance | None, rounds: int) -> bool:
    """Return whether there is a tolerance, and the residual meets it after this many rounds."""
    return tolerance is not None and residual <= (tolerance(rounds) if callable(tolerance) else tolerance)


def validate_input(x: float) -> float:
    """Validate an input and return it as a float.

    Raises:
        ValueError: if it is not finite, or larger than MAX_INPUT_MAGNITUDE.
    """
    if not abs(x) <= MAX_INPUT_MAGNITUDE:  # also refuses NaN
        raise ValueError(f"only finite numbers up to 2^960 can be averaged, got {x}")
    return float(x)


def is_plausible_value(value: object) -> TypeGuard[float]:
    """Return whether a received value is a float that honest averaging could have produced."""
    return type(value) is float and -MAX_PLAUSIBLE_MAGNITUDE <= value <= MAX_PLAUSIBLE_MAGNITUDE


def round_measurements(
    estimate: float | None, residual: float, facts: Mapping[str, float] | None
) -> dict[str, float]:
    """Return the measurements to record for the last round, omitting an infinite residual."""
    rows = dict(facts) if facts is not None else {}
    if estimate is not None:
        rows["estimate"] = estimate
    if math.isfinite(residual):
        rows["residual"] = residual
    return rows
