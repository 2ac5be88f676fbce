"""Estimate the memory use of convex agents. The constants for devices come from benchmarks/memory.py."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface.footprint import Footprint
from vicinal.mechanisms.convex._protocol.schema import typed_inputs

if TYPE_CHECKING:
    from vicinal.interface.footprint import ProblemSize
    from vicinal.mechanisms.convex._protocol.schema import ClearingInput
    from vicinal.topologies.model import Scenario

# The bytes that an agent needs for each limit and period: its bounds, loads and prices, and its result.
_ROW_BYTES = 150


def estimate_memory(scenario: Scenario, size: ProblemSize) -> Footprint:
    """Estimate the memory use of the clearing mechanism, whose dense matrices grow with the square of the
    number of periods.
    """
    periods = scenario.environment.periods
    private = typed_inputs(size.private)
    for_limits = _ROW_BYTES * len(scenario.environment.limits) * periods
    if private and all(own["rule"] == "newton" and "working_set" not in own for own in private.values()):
        for_limits += estimate_newton_memory(private, periods)
    return Footprint(
        agent=30_000 + 150 * periods**2 + for_limits,
        process=200 * periods**2,
        message=8 * periods,
        advice="use fewer agents or limits, or split environment.periods among several runs",
    )


def estimate_newton_memory(private: Mapping[str, ClearingInput], periods: int) -> int:
    """Estimate the bytes that an agent of "newton" needs for the pairs of limits that share a member."""
    memberships = {frozenset(own["coefficients"]) for own in private.values()}
    names = frozenset().union(*memberships)
    is_member = np.array([[name in membership for name in names] for membership in memberships], float)
    pairs = np.count_nonzero(np.triu(is_member.T @ is_member))
    slopes = pairs * periods * (periods + 1) // 2
    # An agent keeps three numbers for each pair, and two copies each of its bid and of the table of overlaps.
    return 8 * int(3 * pairs + 2 * slopes + 2 * len(names) ** 2)
