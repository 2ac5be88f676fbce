"""Decide whether prices have settled, which the tolerance cannot tell.

The tolerance bounds a sum of money. A wrong price adds to that sum only its error times a limit's room, or
the square of its error under a curved cost. So a search also looks at how far its next step would move each
price. All agents receive that step, and decide alike.
"""

from typing import TYPE_CHECKING

import numpy as np

if TYPE_CHECKING:
    from vicinal.mechanisms.convex._protocol.convex_program import Array
    from vicinal.mechanisms.convex._protocol.price_search import PriceSearchState, SharedLimits

MAX_SETTLING_STEPS = 8
# A search that has to go on aims at a move that is so many times smaller.
SETTLING_MARGIN = 30.0
# A price has settled if the next step would move it by at most this share of its own size.
_SETTLED_SHARE = 1e-3
_LEAST_OWN_SIZE = 1e-2  # as a share of the typical price
# With this share of its size unused, a limit's price is worth at most a hundred tolerances.
_AMPLE_ROOM = 1e-2


def is_vanishing(price: Array, move: Array | float) -> Array:
    """Return for each price whether ``move`` takes over half of it away, as if its limit had room."""
    return np.asarray(np.abs(price + move) < np.abs(move))


def is_small_move(
    state: PriceSearchState, limits: SharedLimits, price: Array, move: Array, margin: float
) -> bool:
    """Return whether ``margin`` times ``move`` is small beside each price's own size. A vanishing price is
    held against the typical price instead, which is the turnover for a unit of use.
    """
    typical = limits.price_unit * state.turnover / (state.used * price.shape[1] or 1.0)
    own_size = np.maximum(np.abs(price + move), _LEAST_OWN_SIZE * typical)
    own_size = np.where(is_vanishing(price, move), typical, own_size)
    return bool((margin * np.abs(move) <= _SETTLED_SHARE * own_size).all())


def has_settled(state: PriceSearchState, limits: SharedLimits) -> bool:
    """Return whether a search may end in the optimal ``state``. Limits with ample room do not count."""
    room = np.minimum(limits.upper - state.load, state.load - limits.lower)
    move = np.where(room > _AMPLE_ROOM * state.size, 0.0, state.move)
    return is_small_move(state, limits, state.price, move, SETTLING_MARGIN if state.is_extended else 1.0)
