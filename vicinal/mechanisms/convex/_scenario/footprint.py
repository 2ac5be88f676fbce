"""Estimate the memory use of convex agents. The constants come from benchmarks/memory.py."""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.interface.footprint import Footprint

if TYPE_CHECKING:
    from vicinal.interface.footprint import ProblemSize
    from vicinal.topologies.model import Scenario


def estimate_memory(scenario: Scenario, size: ProblemSize) -> Footprint:
    """Estimate the memory use of the clearing mechanism, whose dense matrices grow with the square of the
    number of periods.
    """
    periods = scenario.environment.periods
    return Footprint(
        agent=30_000 + 150 * periods**2,
        process=200 * periods**2,
        message=8 * periods,
        advice="use fewer agents, or split environment.periods among several runs",
    )
