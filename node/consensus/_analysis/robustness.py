"""Test whether a graph is r-robust, as averaging with Byzantine agents requires. The test runs centrally in
the runner, which knows the whole graph.
"""

from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import TYPE_CHECKING

import numpy as np

from vicinal.node.consensus._analysis.closed_sets import (
    bitmask_indices,
    find_disjoint_closed_sets,
    guess_disjoint_closed_sets,
)

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentId

type Cut = tuple[tuple[str, ...], tuple[str, ...]]

# Up to this many agents, all subsets are tested. The 2^18 subsets take well under a second.
MAX_EXHAUSTIVE_AGENTS = 18
# The robustness test begins with a short search, which has this work limit. It suffices for most graphs that
# are sparse or clearly robust.
QUICK_SEARCH_EFFORT = 20_000


def find_non_robust_cut(
    in_neighbours: Mapping[AgentId, Sequence[AgentId]], r: int
) -> tuple[Cut | None, bool]:
    """Search for two disjoint sets in which no agent has ``r`` in-neighbours outside its own set.

    A graph is r-robust if there is no such cut. Trimmed averaging with f Byzantine agents needs r = 2f + 1,
    because the two sets could otherwise keep different values forever.

    Up to ``MAX_EXHAUSTIVE_AGENTS`` agents, all subsets are tested. Larger graphs use the heuristics and the
    exhaustive search of ``vicinal.node.consensus._analysis.closed_sets``, which gives up after a few seconds.

    Args:
        in_neighbours: each agent's in-neighbours.
        r: the required robustness, at least 1.
    Returns:
        The cut (two sorted sets, the smaller first) or None, and whether that answer is proved. A cut is
            always a proof.
    """
    agents = sorted(in_neighbours)
    index = {agent: k for k, agent in enumerate(agents)}
    bitmasks = tuple(sum(1 << index[j] for j in set(in_neighbours[agent])) for agent in agents)
    cut, proven = _find_cut_bitmasks(bitmasks, r)
    if cut is None:
        return None, proven
    first, second = sorted(cut, key=lambda subset: (subset.bit_count(), list(bitmask_indices(subset))))
    return (
        tuple(agents[k] for k in bitmask_indices(first)),
        tuple(agents[k] for k in bitmask_indices(second)),
    ), True


# The result is cached, because the same graph is tested twice: when the scenario is loaded, and again before
# the run.
@lru_cache(maxsize=16)
def _find_cut_bitmasks(in_neighbours: tuple[int, ...], r: int) -> tuple[tuple[int, int] | None, bool]:
    n = len(in_neighbours)
    if n <= MAX_EXHAUSTIVE_AGENTS:
        return _search_all_subsets(in_neighbours, r), True
    # Skip the search if every in-degree is at least n // 2 + r - 1, since the graph is then r-robust. Of any
    # two disjoint sets, the smaller holds at most half of the n agents. Each of its members therefore has at
    # least r in-neighbours outside it.
    if min(mask.bit_count() for mask in in_neighbours) >= n // 2 + r - 1:
        return None, True
    cut, proven = find_disjoint_closed_sets(in_neighbours, r, QUICK_SEARCH_EFFORT)
    if proven:
        return cut, True
    cut = guess_disjoint_closed_sets(in_neighbours, r)
    return (cut, True) if cut is not None else find_disjoint_closed_sets(in_neighbours, r)


def _search_all_subsets(in_neighbours: Sequence[int], r: int) -> tuple[int, int] | None:
    n = len(in_neighbours)
    masks = np.arange(1 << n, dtype=np.uint32)
    counts = np.zeros(1 << 9, dtype=np.uint8)
    for bit in range(9):
        counts += ((np.arange(1 << 9) >> bit) & 1).astype(np.uint8)
    # One flag per set of agents. A set is closed if each member has fewer than r in-neighbours outside it.
    closed = np.ones(1 << n, dtype=bool)
    for k in range(n):
        outside = ~masks & np.uint32(in_neighbours[k])
        outside_counts = counts[outside & 0x1FF] + counts[outside >> 9]
        closed &= (masks >> k & 1 == 0) | (outside_counts < r)
    closed[0] = False
    # To find two disjoint closed sets, build a lookup table: within[m] is a closed subset of the agents in
    # bitmask m, or 0 if there is none. Building it takes one pass over the table per agent.
    within = np.where(closed, masks, np.uint32(0))
    for k in range(n):
        halves = within.reshape(-1, 2, 1 << k)
        halves[:, 1] = np.where(halves[:, 1] != 0, halves[:, 1], halves[:, 0])
    first = masks[closed]
    second = within[(np.uint32((1 << n) - 1) ^ first)]
    hits = np.flatnonzero(second)
    if not hits.size:
        return None
    return int(first[hits[0]]), int(second[hits[0]])
