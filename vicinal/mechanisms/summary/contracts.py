"""The contracts (allocation and tax rules) of the summary mechanism. The size of an agent's message is
proportional to its degree in a spanning tree (docs/design/goods-theory.md).

This module exports the public names of ``vicinal.mechanisms.summary._protocol.contracts``.
"""

from vicinal.mechanisms.summary._protocol.contracts import (
    AnchoredContract,
    AnchoredPublicContract,
    EchoContract,
    SummaryContract,
    SummaryView,
)

__all__ = ["AnchoredContract", "AnchoredPublicContract", "EchoContract", "SummaryContract", "SummaryView"]
