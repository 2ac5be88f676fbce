"""Find the averages that pass only because their tolerance is relative to a wide range of inputs."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface._coarse_answers import (
    OWN_SIZE_TOLERANCE,
    ROUNDING,
    allow_error_of_mean,
    count_other_entries,
    describe_coarse_answer,
    round_tolerance_down,
)
from vicinal.node.consensus._runs.relative_tolerance import DEFAULT_TOLERANCE

if TYPE_CHECKING:
    from vicinal.mechanisms.consensus._protocol.schema import ConsensusRules
    from vicinal.node.consensus._analysis.reference_results import ConsensusProblem


def describe_coarse_mean(problem: ConsensusProblem, values: list[list[float]], place: str) -> str | None:
    """Describe the entry of a mean that is furthest off for its own size, if that calls for a notice.

    Args:
        values: each agent's estimate.
        place: the words that name the component, or "".
    """
    mean, low, high = np.array((problem.mean, problem.minimum, problem.maximum))
    estimates = np.array(values)
    errors = np.abs(estimates - mean).max(axis=0)
    rounding = ROUNDING * np.maximum(-low, high)
    wanted = OWN_SIZE_TOLERANCE * np.abs(mean)
    limits = np.maximum(wanted, allow_error_of_mean(high - low))
    is_judged = (np.abs(mean) > rounding) & (limits > 0.0)
    coarse = np.flatnonzero(is_judged & (errors > limits))
    if not coarse.size:
        return None
    worst = coarse[(errors[coarse] / limits[coarse]).argmax()]
    # A stated tolerance holds for all entries. It must suit the smallest, and be within reach of the largest.
    tolerance = min(wanted[coarse].min(), limits[is_judged].min())
    needs_own_run = tolerance < rounding.max() and len(mean) > 1
    if tolerance < rounding.max():
        tolerance = max(wanted[worst], rounding[worst])
    cure = f"stopping.tolerance = {round_tolerance_down(tolerance):g}"
    if needs_own_run:
        cure += ", and average that entry in a run of its own"
    quantity = f"entry {worst} of the mean" if len(mean) > 1 else "the mean"
    sentence = describe_coarse_answer(
        quantity + place, estimates[:, worst], mean[worst], cure=cure, rounding=rounding[worst]
    )
    return count_other_entries(sentence, coarse.size - 1)


def describe_disagreement(
    rules: ConsensusRules, problem: ConsensusProblem, values: list[list[float]], place: str
) -> str | None:
    """Describe how far apart the agents of trimmed averaging still are, if that exceeds the tolerance."""
    (low,), (high,) = min(values), max(values)
    size = max(-low, high)
    allowed = rules["stopping"]["tolerance"]
    if allowed == DEFAULT_TOLERANCE:
        # The range includes the outliers that are trimmed, so it must not hide the others' differences.
        width = problem.maximum[0] - problem.minimum[0]
        allowed = min(allowed * width, max(OWN_SIZE_TOLERANCE * size, float(allow_error_of_mean(width))))
    if high - low <= max(allowed, ROUNDING * size):
        return None
    return (
        f"the agents{place} still disagree by {high - low:.3g} at the end of trimmed averaging; raise "
        "stopping.max_rounds, or set stopping.tolerance to a difference that you accept"
    )
