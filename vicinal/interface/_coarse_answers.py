"""Hold a quantity against its own size, so that a large scale elsewhere cannot hide its error.

A run's tolerance is relative to one scale, such as the largest good or a capacity. A much smaller quantity
can then be far off in a run that passes. A judge lists such quantities in the result's numbers, and the
runner turns them into notices.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.node._notice import Notice

if TYPE_CHECKING:
    from numpy.typing import ArrayLike

# The share of a quantity's own size by which a right answer may be off: three digits, by plain choice.
OWN_SIZE_TOLERANCE = 1e-3
# The key of a result's numbers under which its judge lists coarse answers. It is absent if there are none.
COARSE_ANSWERS_KEY = "coarse_answers"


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


def as_numbers(sentences: Iterable[str | None]) -> dict[str, list[str]]:
    """Return the entry of a result's numbers for what ``describe_coarse_answer`` has returned, if any."""
    coarse = [sentence for sentence in sentences if sentence is not None]
    return {COARSE_ANSWERS_KEY: coarse} if coarse else {}


def list_coarse_answer_notices(numbers: Mapping[str, Any]) -> list[Notice]:
    """Return a notice for each coarse answer in the numbers of a run that has passed."""
    return [Notice("coarse-answer", text, advisory=True) for text in numbers.get(COARSE_ANSWERS_KEY, ())]
