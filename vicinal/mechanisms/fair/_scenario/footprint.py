"""Estimate the memory use of the fair-sharing mechanisms. The constants come from benchmarks/memory.py."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from vicinal.interface.footprint import Footprint

if TYPE_CHECKING:
    from vicinal.interface.footprint import ProblemSize
    from vicinal.topologies.model import Scenario


def estimate_peak_price_memory(scenario: Scenario, size: ProblemSize) -> Footprint:
    """Estimate the memory use of peak-load pricing. Each agent stores routes to the other agents, but not
    their types.
    """
    return Footprint(agent=80 * size.agents, message=size.degree)


def estimate_reports_memory(scenario: Scenario, size: ProblemSize) -> Footprint:
    """Estimate the memory use of the mechanisms in which each agent stores every agent's reported type."""
    return Footprint(agent=180 * size.agents, message=size.degree)


def estimate_bayesian_memory(scenario: Scenario, size: ProblemSize) -> Footprint:
    """Estimate the memory needed to compute Bayesian taxes. For each type, the computation stores a
    probability for every way to distribute the other agents among the types.
    """
    types = len(scenario.environment.types)
    counts = math.comb(max(0, size.agents - 1) + types - 1, types - 1)
    return Footprint(
        agent=180 * size.agents,
        process=counts * (150 + 8 * types + 70 * min(types, 64)),
        message=size.degree,
        advice='use fewer types or agents; mechanism.name = "clarke" does not enumerate the counts of types',
    )
