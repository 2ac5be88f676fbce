"""The mechanism for general linear constraints, with local and global public goods (thesis chapter 3).

This module exports the public names of ``vicinal.mechanisms.network._protocol.contracts.linear``.
"""

from vicinal.mechanisms.network._protocol.contracts.linear import (
    BELOW_ONE,
    DOWN_LAST,
    DOWN_NEXT,
    POWER_SUMS,
    ROOM,
    UP_LAST,
    UP_NEXT,
    LinearContract,
    P,
    Y,
)
from vicinal.mechanisms.network._protocol.contracts.linear import feasible_scaling_factor as scaled
from vicinal.mechanisms.network._protocol.contracts.linear import group_neighbours as neighbours

__all__ = [
    "BELOW_ONE",
    "DOWN_LAST",
    "DOWN_NEXT",
    "POWER_SUMS",
    "ROOM",
    "UP_LAST",
    "UP_NEXT",
    "LinearContract",
    "P",
    "Y",
    "neighbours",
    "scaled",
]
