"""The summary mechanism, which relays sums of demands along a spanning tree (docs/summary.md)."""

from __future__ import annotations

from vicinal.mechanisms.summary.contracts import (
    AnchoredContract,
    AnchoredPublicContract,
    EchoContract,
    SummaryContract,
    SummaryView,
)
from vicinal.mechanisms.summary.place import Layout, TreePosition
from vicinal.mechanisms.summary.weights import Contribution, SummaryParameters, contribution, terms

FAMILIES = {"summary": "mechanism:TreeSummary"}

__all__ = [
    "AnchoredContract",
    "AnchoredPublicContract",
    "Contribution",
    "EchoContract",
    "Layout",
    "SummaryContract",
    "SummaryParameters",
    "SummaryView",
    "TreePosition",
    "contribution",
    "terms",
]
