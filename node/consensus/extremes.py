"""Extremum flooding: a minimum or maximum over all agents, exact and bit-identical everywhere."""

from __future__ import annotations

import math
from collections.abc import Callable, Generator

from vicinal.node.protocol import Heard, Say
from vicinal.node.protocol.shapes import reals

Numbers = tuple[float, ...]
Pick = Callable[[float, float], float]


def minimum(values: Numbers, rounds: int) -> Generator[Say, Heard, Numbers]:
    """Compute the minimum of each coordinate over all agents; exact if ``rounds`` >= the diameter."""
    return _flood_extremes(values, rounds, min, "minimum")


def maximum(values: Numbers, rounds: int) -> Generator[Say, Heard, Numbers]:
    """Compute the maximum of each coordinate over all agents; exact if ``rounds`` >= the diameter."""
    return _flood_extremes(values, rounds, max, "maximum")


def _flood_extremes(values: Numbers, rounds: int, pick: Pick, kind: str) -> Generator[Say, Heard, Numbers]:
    """Broadcast the most extreme values seen so far in every round.

    Guarantee: the result is exact and bit-identical at all agents if ``rounds`` is at least the diameter. All
    agents start and finish in the same round. Duplicates and message order do not matter.

    Args:
        values: this agent's finite numbers, equally many at every agent.
        rounds: an upper bound on the diameter, the same at every agent.
    """
    width = len(values)

    accepts = reals(width)

    best = tuple(float(v) + 0.0 for v in values)  # turn -0.0 into 0.0, so that results are bit-identical
    if not all(map(math.isfinite, best)):
        raise ValueError(f"only finite numbers can be flooded, got {values}")
    for _ in range(rounds):
        heard = yield Say(best, kind=kind, accepts=accepts)
        for other in heard.said.values():
            best = tuple(map(pick, best, other))
    return best
