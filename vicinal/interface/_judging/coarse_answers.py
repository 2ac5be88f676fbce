"""Hold a quantity against its own size, so that a large scale elsewhere cannot hide its error.

A run's tolerance is relative to one scale, such as the largest good or a capacity. A much smaller quantity
can then be far off although that tolerance is met. A judge lists such quantities in the result's numbers, and
the runner fails the check ``accuracy``.

Every judge follows one rule. It measures a quantity's size and error, and states what the run's tolerance
permits in a ``Tolerance``. Then ``compute_quiet_error`` decides whether the error is allowed, and
``advise_tolerance`` words the cure.
"""

import math
import sys
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from vicinal.interface.checks import Check, measured
from vicinal.node.protocol._rules.default_tolerance import DEFAULT_TOLERANCE

if TYPE_CHECKING:
    from numpy.typing import ArrayLike, NDArray

# The share of a quantity's own size by which a right answer may be off: three digits, an arbitrary limit.
OWN_SIZE_TOLERANCE = 1e-3
# A result up to this fraction of the numbers that it comes from is zero, to rounding. That allows for 450
# steps of a float64, which a mean of many inputs can be off by.
ROUNDING = 1e-13
# Central solves are trusted to this accuracy, so a run with a smaller tolerance may fail its checks.
CENTRAL_ACCURACY = 1e-10
# The key of a result's numbers under which its judge lists coarse answers. It is absent if there are none.
COARSE_ANSWERS_KEY = "coarse_answers"
ACCURACY_CHECK = "accuracy"
_SOLVE_APART = "a finer one is out of reach, so solve the small part of the problem in a run of its own"


class Tolerance(NamedTuple):
    """A run's tolerance, as it concerns one quantity or each entry of an array.

    Attributes:
        value: ``stopping.tolerance``, or the mechanism's own key.
        allowance: the error, in the quantity's unit, that a user accepts by loosening it to this value.
        stated_scale: ``stopping.scale`` if the user has set it, and 1 for a tolerance that is absolute.
    """

    value: float
    allowance: float | NDArray[np.float64]
    stated_scale: float | None = None


def compute_quiet_error(
    size: ArrayLike, tolerance: Tolerance, *, rounding: ArrayLike, noise: ArrayLike = 0.0
) -> NDArray[np.float64]:
    """Return the largest error that is allowed, for a quantity of this own size or for each of several.

    It is a thousandth of the size, or more if the user has accepted more. A stated scale accepts the error
    that it permits, and a tolerance above the default accepts its allowance. A tighter one accepts nothing.

    Args:
        rounding: the size up to which the answer is zero, to rounding. It may then have any error.
        noise: an error that is allowed at any tolerance, such as that of the judge's own solver.
    """
    sizes: NDArray[np.float64] = np.asarray(size, np.float64)
    accepted: Any = tolerance.allowance if tolerance.value > DEFAULT_TOLERANCE else 0.0
    if tolerance.stated_scale is not None:
        accepted = np.maximum(accepted, tolerance.value * tolerance.stated_scale)
    accepted = np.maximum(accepted, np.asarray(noise))
    quiet = np.maximum(OWN_SIZE_TOLERANCE * sizes, accepted)
    allowed: NDArray[np.float64] = np.where(sizes <= np.asarray(rounding), np.inf, quiet)
    return allowed


def advise_tolerance(
    needed: float,
    *,
    current: float = math.inf,
    finest: float = 0.0,
    setting: str = "stopping.tolerance",
    last_resort: str = _SOLVE_APART,
) -> str:
    """Return the advice to set the largest power of ten up to the ``needed`` tolerance.

    If that is below the ``finest`` that a run can meet, or no finer than the ``current`` one, return the
    advice ``last_resort``.
    """
    advised = float(f"1e{math.floor(math.log10(max(needed, sys.float_info.min)))}")
    return f"set {setting} = {advised:g}" if finest <= advised < current else last_resort


def describe_coarse_answer(
    quantity: str,
    found: ArrayLike,
    promised: ArrayLike,
    tolerance: Tolerance,
    *,
    cure: str,
    rounding: float,
    noise: float = 0.0,
) -> str | None:
    """Return a sentence if a quantity is off by more than ``compute_quiet_error``, and otherwise None.

    Args:
        quantity: its name for the user, such as "the level of heating".
        found: its amounts in the outcome, for example one for each agent.
        promised: the same amounts in the outcome that the mechanism promises. The largest is its size.
        cure: the advice that makes it accurate, usually from ``advise_tolerance``.
    """
    found, promised = np.asarray(found), np.asarray(promised)
    size = float(np.abs(promised).max(initial=0.0))
    error = float(np.abs(found - promised).max(initial=0.0))
    if error <= compute_quiet_error(size, tolerance, rounding=rounding, noise=noise):
        return None
    return word_coarse_answer(quantity, size, error, cure)


def word_coarse_answer(quantity: str, size: float, error: float, cure: str) -> str:
    """Return the sentence for an error that exceeds ``compute_quiet_error``."""
    return (
        f"{quantity} is off by {error:.3g}, although its own size is only {size:.3g}. The tolerance is "
        f"relative to a larger scale; {cure}"
    )


def count_other_entries(sentence: str, others: int) -> str:
    """Extend the sentence on the worst entry of an array by the number of other coarse entries."""
    return f"{sentence}. Other entries that are off likewise: {others:,}" if others else sentence


def allow_error_of_mean(width: ArrayLike) -> NDArray[np.float64]:
    """Return the error that single precision explains in a mean, given the range of its inputs.

    It is below both 1e-3 and a millionth of that range.
    """
    allowed: NDArray[np.float64] = np.minimum(1e-3, 1e-6 * np.asarray(width))
    return allowed


def as_numbers(sentences: Iterable[str | None]) -> dict[str, list[str]]:
    """Return the entry of a result's numbers for what ``describe_coarse_answer`` has returned, if any."""
    coarse = [sentence for sentence in dict.fromkeys(sentences) if sentence is not None]
    return {COARSE_ANSWERS_KEY: coarse} if coarse else {}


def check_accuracy(numbers: Mapping[str, Any]) -> Check | None:
    """Return a failed check that names the first coarse answer in a run's numbers, or None if it has none."""
    texts = numbers.get(COARSE_ANSWERS_KEY)
    if not (texts and isinstance(texts, list) and all(isinstance(text, str) for text in texts)):
        return None  # the key is absent, or a metric of a user's mechanism
    first, *others = texts
    flaw = f"{first}. The result's {COARSE_ANSWERS_KEY} lists {len(others):,} more" if others else first
    reason = "quantities that are off for their own size"
    return measured(ACCURACY_CHECK, float(len(texts)), 0.0, reason, flaw, value="too low")
