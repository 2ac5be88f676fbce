"""Estimate how much an agent would take of goods that are free. A limit may be far above that."""

import math
from typing import TYPE_CHECKING

import numpy as np

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Vector
    from vicinal.node.utilities._bundles.utility import BundleUtility

# Amounts are halved until they are below 1, and then this many times more. The number is arbitrary.
_HALVINGS = 40
# An amount is wanted if halving it costs this fraction of the utility. Far less would be lost in rounding.
_NOTICEABLE = 1e-3


def estimate_wanted_share(utility: BundleUtility) -> Vector:
    """Return the part of ``utility.typical`` that the agent would miss, to a factor of 2. It lies above the
    floors, unless the bounds fix a share.
    """
    span = utility.typical - utility.low
    fractions = 0.5 ** np.arange(_HALVINGS + math.ceil(math.log2(max(span.max(), 1.0))))
    smaller = utility.low + np.outer(fractions, span)
    # A good that the agent ignores has no size of its own.
    usual_size = np.maximum(utility.low, 1.0)
    above_floor = np.minimum(span, usual_size)
    ignored = utility.low + above_floor
    # Shrink all goods at once, as they may go together. Then adapt each to the others, twice.
    row = _find_largest_wanted(utility.values(smaller))
    x: Vector = ignored if row is None else smaller[row]
    for is_varied in np.tile(np.eye(utility.goods, dtype=bool), (2, 1)):
        values = utility.values(np.where(is_varied, smaller, x))
        if (row := _find_largest_wanted(values)) is None:
            row = _find_largest_bearable(values)
        x = np.where(is_varied, ignored if row is None else smaller[row], x)
    return x


def _find_largest_wanted(values: Vector) -> int | None:
    """Return the index of the first value that is noticeably above the next, or None."""
    with np.errstate(all="ignore"):  # the function may be undefined, or overflow
        losses = values[:-1] - values[1:]
        size = np.abs(values[:-1])
        # A cheap good, or a constant in the utility, makes all losses small.
        worth = np.minimum(size, losses[losses > 0.0].sum())
        # A function such as -exp(-x) tends to 0, so only the next halving shows that it has levelled off.
        worth = np.fmax(worth, np.append(losses[1:], 0.0))
        is_wanted = losses > _NOTICEABLE * worth + 1e3 * np.spacing(size)
    return int(is_wanted.argmax()) if is_wanted.any() else None


def _find_largest_bearable(values: Vector) -> int | None:
    """Return the first index at which a good that only harms costs less than the rest of the bundle is worth.
    Return None if it does no harm, or if the rest is worth nothing.
    """
    is_bearable = values[: -_HALVINGS // 2] >= values[-1] - abs(values[-1])
    return int(is_bearable.argmax()) if is_bearable.any() and values[0] != values[-1] else None
