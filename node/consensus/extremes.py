"""Extremum flooding: a minimum or maximum over all agents, exact and bit-identical everywhere."""

import math
from collections.abc import Callable, Generator

from vicinal.node.protocol import Heard, Say
from vicinal.node.protocol._stepping.changed_diameter import require_diameter_bound
from vicinal.node.protocol.shapes import reals

Numbers = tuple[float, ...]
type Pick = Callable[[float, float], float]


def minimum(values: Numbers, rounds: int, *, skip_idle: bool = False) -> Generator[Say, Heard, Numbers]:
    """Compute the minimum of each coordinate over all agents; exact if ``rounds`` >= the diameter."""
    return _flood_extremes(values, rounds, min, "minimum", skip_idle=skip_idle)


def maximum(values: Numbers, rounds: int, *, skip_idle: bool = False) -> Generator[Say, Heard, Numbers]:
    """Compute the maximum of each coordinate over all agents; exact if ``rounds`` >= the diameter."""
    return _flood_extremes(values, rounds, max, "maximum", skip_idle=skip_idle)


def _flood_extremes(
    values: Numbers, rounds: int, pick: Pick, kind: str, *, skip_idle: bool
) -> Generator[Say, Heard, Numbers]:
    """Broadcast the most extreme values seen so far in every round.

    Guarantee: the result is exact and bit-identical at all agents if ``rounds`` is at least the diameter. All
    agents start and finish in the same round. Duplicates and message order do not matter.

    Args:
        values: this agent's finite numbers, equally many at every agent.
        rounds: an upper bound on the diameter, the same at every agent.
        skip_idle: whether a simulator may skip rounds in which nothing changes; see ``Say.steady``.
    """
    require_diameter_bound(kind, rounds)
    width = len(values)

    accepts = reals(width)

    best = tuple(float(v) + 0.0 for v in values)  # turn -0.0 into 0.0, so that results are bit-identical
    if not all(map(math.isfinite, best)):
        raise ValueError(f"only finite numbers can be flooded, got {values}")
    remaining = rounds
    while remaining > 0:
        # Never repeat the first message, because the caller may attach measurements to it.
        idle = remaining - 1 if skip_idle and remaining < rounds else 0
        heard = yield Say(best, kind=kind, accepts=accepts, steady=idle)
        remaining -= 1 + heard.skipped
        merged = best
        for other in heard.messages.values():
            merged = tuple(map(pick, merged, other))
        if merged != best:  # a simulator recognises an unchanged message by its identity
            best = merged
    return best
