"""The agents of a finished run that no longer count, because they have left or died without a result."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal.runner._judge.run_statistics import RunStatistics


def find_departed_agents(result: RunStatistics) -> frozenset[str]:
    """Return the agents that left or died, without those that had returned before, which still count."""
    return frozenset({*result.left, *result.died}).difference(
        *(group.reported for group in result.components)
    )
