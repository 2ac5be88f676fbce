"""The summary mechanism on a spanning tree (spec of chapter 4, section 3): places, weights and contracts."""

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
