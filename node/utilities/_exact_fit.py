"""Hold a sum of floors or ceilings against a capacity, so that rounding decides nothing."""

from typing import TYPE_CHECKING

import numpy as np

if TYPE_CHECKING:
    from numpy.typing import ArrayLike, NDArray

# Decimal bounds and their sum may be off by this share of the bounds' size, which is 45 steps of a float64.
_ROUNDING = 1e-14


def measure_room(capacity: ArrayLike, bounds: ArrayLike) -> NDArray[np.float64]:
    """Return the capacity less the sum of the bounds, or exactly 0 if they differ only by rounding.

    Args:
        capacity: that of one good, or a vector for several.
        bounds: a number or a vector for each agent, or for each group of agents. They may be infinite.
    """
    terms = np.ascontiguousarray(np.transpose(bounds), np.float64)  # NumPy then adds them pairwise
    room: NDArray[np.float64] = np.asarray(capacity, np.float64) - terms.sum(axis=-1)
    is_rounding = np.isfinite(room) & (np.abs(room) <= _ROUNDING * np.abs(terms).sum(axis=-1))
    rounded: NDArray[np.float64] = np.where(is_rounding, 0.0, room)
    return rounded
