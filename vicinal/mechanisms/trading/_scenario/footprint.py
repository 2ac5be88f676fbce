"""Estimate the memory use of the bandwidth mechanisms. The constants come from benchmarks/memory.py."""

from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.interface.footprint import Footprint

if TYPE_CHECKING:
    from vicinal.interface.footprint import ProblemSize
    from vicinal.topologies.model import Scenario


def count_problem_size(scenario: Scenario, size: ProblemSize) -> ProblemSize:
    """Return the problem size, including the agents that will be generated at random. Each such agent is a
    neighbour of the agents that manage the links it needs.
    """
    draw = scenario.environment.draw
    if draw is None or size.agents:
        return size
    return replace(
        size, agents=draw.agents, edges=draw.agents * (1 if scenario.environment.hosted else draw.each[0])
    )


def _count_needs(scenario: Scenario, size: ProblemSize) -> tuple[int, int, int]:
    """Return the number of links in use, ``sum(n_i)`` and ``sum(n_i**2)``, where ``n_i`` is the number of
    links that agent i needs.
    """
    if not size.private and (draw := scenario.environment.draw) is not None:
        needs = draw.agents * draw.each[0]
        # Halve the number of links, because random sampling leaves some links unused.
        return min(draw.links, needs) // 2, needs, needs * draw.each[0]
    counts = [len(private_input["needs"]) for private_input in size.private.values()]
    links = sum(len(private_input["holds"]) for private_input in size.private.values())
    return links, sum(counts), sum(count**2 for count in counts)


def estimate_maxmin_footprint(scenario: Scenario, size: ProblemSize) -> Footprint:
    """Estimate the memory use of max-min sharing."""
    _, needs, _ = _count_needs(scenario, size)
    return Footprint(agent=5000 + 1000 * needs // max(1, size.agents), advice="use fewer agents or links")


def estimate_trading_footprint(scenario: Scenario, size: ProblemSize) -> Footprint:
    """Estimate the memory use of the trading post. This includes the dense links-by-links matrix with
    which the optimum is computed.
    """
    links, _, pairs = _count_needs(scenario, size)
    return replace(estimate_maxmin_footprint(scenario, size), judge=28 * links**2 + 48 * pairs)
