"""Estimate the memory use of the network mechanisms. The constants come from benchmarks/memory.py."""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.interface.footprint import Footprint

if TYPE_CHECKING:
    from vicinal.interface.footprint import ProblemSize
    from vicinal.topologies.model import Scenario


def estimate_footprint(scenario: Scenario, size: ProblemSize) -> Footprint:
    """Estimate the memory use of a network mechanism. Each agent stores a route to every agent, and a
    description of each link that it uses.
    """
    links = [entries.get("rows") or entries.get("links", {}) for entries in size.private.values()]
    count = sum(map(len, links))
    users = sum(len(link["coefficients"]) for entries in links for link in entries.values())
    per_user = {"linear": 700, "multicast": 350}.get(scenario.mechanism.variant, 200)
    return Footprint(
        agent=10_000 + 80 * size.agents + (5000 * count + per_user * users) // max(1, size.agents),
        message=9 * max(map(len, links), default=0) // max(1, size.degree),
        advice="use fewer agents, or fewer users per link",
    )
