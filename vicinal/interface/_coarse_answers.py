"""Hold a quantity against its own size, so that a large scale elsewhere cannot hide its error.

A run's tolerance is relative to one scale, such as the largest good or a capacity. A much smaller quantity
can then be far off in a run that passes. A judge lists such quantities in the result's numbers, and the
runner turns them into notices.
"""

from __future__ import annotations

import math
import sys
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.node._notice import Notice

if TYPE_CHECKING:
    from numpy.typing import ArrayLike, NDArray

# The share of a quantity's own size by which a right answer may be off: three digits, by plain choice.
OWN_SIZE_TOLERANCE = 1e-3
# A result up to this fraction of the numbers that it comes from is zero, to rounding. That allows for 450
# steps of a float64, which a mean of many inputs can be off by.
ROUNDING = 1e-13
# The key of a result's numbers under which its judge lists coarse answers. It is absent if there are none.
COARSE_ANSWERS_KEY = "coarse_answers"
# So many coarse answers get a notice each, by plain choice. One more notice counts the others.
_MAX_NOTICES = 5


def describe_coarse_answer(
    quantity: str, found: ArrayLike, promised: ArrayLike, *, cure: str, rounding: float, allowed: float = 0.0
) -> str | None:
    """Return a sentence if a quantity is off by over a thousandth of its own size, and otherwise None.

    Args:
        quantity: its name for the user, such as "the level of heating".
        found: its amounts in the outcome, for example one for each agent.
        promised: the same amounts in the outcome that the mechanism promises. The largest is its size.
        cure: the setting that makes it accurate, such as "stopping.tolerance = 1e-12".
        rounding: the size up to which the promised answer is zero, to rounding. Such an answer stays quiet.
        allowed: an error that stays quiet, such as the one that a stated tolerance permits.
    """
    size = float(np.max(np.abs(promised), initial=0.0))
    error = float(np.max(np.abs(np.subtract(found, promised)), initial=0.0))
    if size <= rounding or error <= max(OWN_SIZE_TOLERANCE * size, allowed):
        return None
    return (
        f"{quantity} is off by {error:.3g}, although its own size is only {size:.3g}. The tolerance is "
        f"relative to a larger scale; set {cure}"
    )


def count_other_entries(sentence: str | None, others: int) -> str | None:
    """Extend the sentence on the worst entry of an array by the number of other coarse entries."""
    return f"{sentence}. Other entries that are off likewise: {others:,}" if sentence and others else sentence


def allow_error_of_mean(width: ArrayLike) -> NDArray[np.float64]:
    """Return the error that stays quiet in a mean, given the range of its inputs.

    It is below both 1e-3 and a millionth of that range, as in the mean of z-scores, which is nearly zero.
    """
    return np.minimum(1e-3, np.multiply(1e-6, width))


def round_tolerance_down(tolerance: float) -> float:
    """Return the largest power of ten up to a positive tolerance, for the setting that a notice names."""
    return float(f"1e{math.floor(math.log10(max(tolerance, sys.float_info.min)))}")


def as_numbers(sentences: Iterable[str | None]) -> dict[str, list[str]]:
    """Return the entry of a result's numbers for what ``describe_coarse_answer`` has returned, if any."""
    coarse = [sentence for sentence in dict.fromkeys(sentences) if sentence is not None]
    return {COARSE_ANSWERS_KEY: coarse} if coarse else {}


def list_coarse_answer_notices(numbers: Mapping[str, Any]) -> list[Notice]:
    """Return the notices for the coarse answers in the numbers of a run that has passed."""
    texts = numbers.get(COARSE_ANSWERS_KEY)
    if not isinstance(texts, list) or not all(isinstance(text, str) for text in texts):
        return []  # the key is absent, or a metric of a user's mechanism
    if len(texts) > _MAX_NOTICES + 1:
        others = f"{len(texts) - _MAX_NOTICES:,} more quantities are off likewise; see {COARSE_ANSWERS_KEY}"
        texts = [*texts[:_MAX_NOTICES], f"{others} in the result"]
    return [Notice("coarse-answer", text, advisory=True) for text in texts]
