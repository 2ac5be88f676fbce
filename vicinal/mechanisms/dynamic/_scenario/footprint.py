"""Estimate the memory use of dynamic games. The constants come from benchmarks/memory.py."""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.interface.footprint import Footprint

if TYPE_CHECKING:
    from vicinal.interface.footprint import ProblemSize
    from vicinal.topologies.model import Scenario


def estimate_memory(scenario: Scenario, size: ProblemSize) -> Footprint:
    """Estimate the memory use of a dynamic game. An agent's memory grows with the number of agents,
    because it stores a route to each. The solver's tables have a fixed maximum size.
    """
    return Footprint(agent=20_000 + 80 * size.agents, message=size.degree)
