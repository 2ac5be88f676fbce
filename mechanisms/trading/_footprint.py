"""The memory of the bandwidth mechanisms. The constants come from benchmarks/memory.py."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.interface.footprint import Footprint

if TYPE_CHECKING:
    from vicinal.interface.footprint import ProblemSize
    from vicinal.topologies.model import Scenario


def count(spec: Scenario, size: ProblemSize) -> ProblemSize:
    """Add the agents that are drawn at random. Each is adjacent to the managers of its links."""
    draw = spec.environment.draw
    if draw is None or size.agents:
        return size
    return replace(
        size, agents=draw.agents, edges=draw.agents * (1 if spec.environment.hosted else draw.each[0])
    )


def estimate(spec: Scenario, size: ProblemSize) -> Footprint:
    """Estimate the trading post or max-min sharing."""
    needs = sum(len(own.get("needs", ())) for own in size.private.values())
    if not size.private and (draw := spec.environment.draw) is not None:
        needs = draw.agents * draw.each[0]
    return Footprint(
        agent=5000 + 1000 * needs // max(1, size.agents),
        advice="use fewer agents, or fewer links per agent",
    )
