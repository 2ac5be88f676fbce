"""Estimate the memory use of two-sided markets. The constants come from benchmarks/memory.py."""

from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.interface.footprint import Footprint

if TYPE_CHECKING:
    from vicinal.interface.footprint import ProblemSize
    from vicinal.topologies.model import Scenario


def count_problem_size(scenario: Scenario, size: ProblemSize) -> ProblemSize:
    """Return the problem size for the memory estimate. If the scenario neither lists its players nor fixes
    the number of agents, count the consumers and suppliers that will be generated at random.
    """
    market = scenario.environment
    if size.agents or market.players:
        return size
    players = (market.consumers or 0) + (market.suppliers or 0)
    return replace(size, agents=players, edges=2 * players)


def estimate_footprint(scenario: Scenario, size: ProblemSize) -> Footprint:
    """Estimate the memory use of a two-sided market."""
    return Footprint(agent=4000 + 2000 * size.edges // max(1, size.agents))
