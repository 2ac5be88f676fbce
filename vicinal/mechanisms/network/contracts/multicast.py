"""The multirate multicast mechanism, in which a group's receivers share one stream (thesis chapter 2).

This module exports the public names of ``vicinal.mechanisms.network._protocol.contracts.multicast``.
"""

from vicinal.mechanisms.network._protocol.contracts.multicast import (
    Q1,
    Q2,
    RHO,
    MulticastContract,
    Y,
    group_loads,
)
from vicinal.mechanisms.network._protocol.contracts.multicast import max_scaling_factor as limit
from vicinal.mechanisms.network._protocol.contracts.multicast import ring_neighbours as ring

__all__ = ["Q1", "Q2", "RHO", "MulticastContract", "Y", "group_loads", "limit", "ring"]
