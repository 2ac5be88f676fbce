"""The unicast mechanism, in which flows share the links of their routes (thesis chapter 1).

This module exports the public names of ``vicinal.mechanisms.network._protocol.contracts.unicast``.
"""

from vicinal.mechanisms.network._protocol.contracts.unicast import RHO, P, UnicastContract, Y
from vicinal.mechanisms.network._protocol.contracts.unicast import max_scaling_factor as limit

__all__ = ["RHO", "P", "UnicastContract", "Y", "limit"]
