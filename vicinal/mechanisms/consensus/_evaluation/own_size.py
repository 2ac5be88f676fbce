"""Find the averages that meet their tolerance only because it is relative to a wide range of inputs."""

from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface._judging.coarse_answers import (
    OWN_SIZE_TOLERANCE,
    ROUNDING,
    Tolerance,
    advise_tolerance,
    allow_error_of_mean,
    compute_quiet_error,
    count_other_entries,
    word_coarse_answer,
)
from vicinal.node.protocol._rules.default_tolerance import DEFAULT_TOLERANCE

if TYPE_CHECKING:
    from vicinal.mechanisms.consensus._protocol.schema import ConsensusRules
    from vicinal.node.consensus._analysis.reference_results import ConsensusProblem


def describe_coarse_mean(
    problem: ConsensusProblem, values: list[list[float]], place: str, *, is_cut_short: bool
) -> str | None:
    """Describe the entry of a mean that is furthest off for its own size, if it is off by too much.

    Args:
        values: each agent's estimate.
        place: the words that name the component, or "".
        is_cut_short: whether the agents have settled for the tolerance, because their rounds ran out.
    """
    mean, low, high = np.array((problem.mean, problem.minimum, problem.maximum))
    estimates = np.array(values)
    errors = np.abs(estimates - mean).max(axis=0)
    rounding = ROUNDING * np.maximum(-low, high)
    tolerance = Tolerance(DEFAULT_TOLERANCE, 0.0)  # any other is absolute, and hides nothing
    limits = compute_quiet_error(np.abs(mean), tolerance, rounding=rounding, noise=rounding)
    coarse = np.flatnonzero(errors > limits)
    if not coarse.size:
        return None
    worst = coarse[(errors[coarse] / limits[coarse]).argmax()]
    # A stated tolerance holds for all entries. It must suit the smallest, and be within reach of the largest.
    wanted = OWN_SIZE_TOLERANCE * np.abs(mean)
    needed = min(wanted[coarse].min(), limits.min())
    needs_own_run = needed < rounding.max() and len(mean) > 1
    if needed < rounding.max():
        needed = max(wanted[worst], rounding[worst])
    cure = advise_tolerance(needed)
    if needs_own_run:
        cure += ", and average that entry in a run of its own"
    if is_cut_short:
        cure = "raise stopping.max_rounds, which has ended the run"
    quantity = f"entry {worst} of the mean" if len(mean) > 1 else "the mean"
    sentence = word_coarse_answer(quantity + place, abs(mean[worst]), errors[worst], cure)
    return count_other_entries(sentence, coarse.size - 1)


def describe_disagreement(
    rules: ConsensusRules, problem: ConsensusProblem, values: list[list[float]], place: str
) -> str | None:
    """Describe how far apart the agents of trimmed averaging still are, if that exceeds the tolerance."""
    (low,), (high,) = min(values), max(values)
    size = max(-low, high)
    width = problem.maximum[0] - problem.minimum[0]
    stated = rules["stopping"]["tolerance"]
    is_absolute = rules["stopping"].get("absolute", False)
    tolerance = Tolerance(stated, stated, stated_scale=1.0 if is_absolute else None)
    # The range includes the outliers that are trimmed, so it must not hide the others' differences.
    quiet = compute_quiet_error(size, tolerance, rounding=0.0, noise=allow_error_of_mean(width))
    allowed = min(stated if is_absolute else stated * width, float(quiet))
    if high - low <= max(allowed, ROUNDING * size):
        return None
    return (
        f"the agents{place} still disagree by {high - low:.3g} at the end of trimmed averaging; raise "
        "stopping.max_rounds, or set stopping.tolerance to a difference that you accept"
    )
