"""The memory of two-sided markets. The constants come from benchmarks/memory.py."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.interface.footprint import Footprint

if TYPE_CHECKING:
    from vicinal.interface.footprint import ProblemSize
    from vicinal.topologies.model import Scenario


def count(spec: Scenario, size: ProblemSize) -> ProblemSize:
    """Add the consumers and suppliers that are drawn at random, if the topology does not state its size."""
    market = spec.environment
    if size.agents or market.players:
        return size
    players = (market.consumers or 0) + (market.suppliers or 0)
    return replace(size, agents=players, edges=2 * players)


def estimate(spec: Scenario, size: ProblemSize) -> Footprint:
    """Estimate a two-sided market."""
    return Footprint(agent=4000 + 2000 * size.edges // max(1, size.agents))
