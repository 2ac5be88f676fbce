"""Solve inequalities of the form z_k - z_j <= bound, with the largest margin that all of them allow."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence


def room(bounds: Sequence[Sequence[float]]) -> float:
    """Return the largest s for which some z has z_k - z_j <= bounds[k][j] - s for all k != j.

    This is the minimum cycle mean, found by Karp's algorithm. It is negative if the bounds are infeasible.
    """
    n = len(bounds)
    lengths = [[0.0] * n]  # lengths[m][k]: the shortest walk of m steps that ends at k
    for _ in range(n):
        last = lengths[-1]
        lengths.append([min(last[j] + bounds[k][j] for j in range(n) if j != k) for k in range(n)])
    return min(max((lengths[n][k] - lengths[m][k]) / (n - m) for m in range(n)) for k in range(n))


def spread(bounds: Sequence[Sequence[float]], less: float) -> tuple[float, ...]:
    """Return z with z_k - z_j <= bounds[k][j] - less for all k != j. It is found by shortest paths and
    shifted so that its largest entry is 0.
    """
    n = len(bounds)
    z = [0.0] * n
    for _ in range(n):
        z = [min([z[k], *(z[j] + bounds[k][j] - less for j in range(n) if j != k)]) for k in range(n)]
    return tuple(x - max(z) for x in z)


def slack(bounds: Sequence[Sequence[float]], paid: Sequence[float]) -> float:
    """Return the smallest margin by which paid[k] - paid[j] stays below bounds[k][j], over all k != j."""
    n = len(bounds)
    return min(
        (bounds[k][j] - (paid[k] - paid[j]) for k in range(n) for j in range(n) if j != k), default=math.inf
    )
