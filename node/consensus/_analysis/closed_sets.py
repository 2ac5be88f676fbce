"""Search a large graph for proof that it is not r-robust, and so is unsafe for averaging with Byzantine
agents.

The proof is a pair of disjoint closed sets of agents, found by heuristics or by branch and bound.

A set is *closed* if none of its members has ``r`` in-neighbours outside it. Sets are bitmasks in which bit k
stands for agent k.
"""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

import numpy as np

if TYPE_CHECKING:
    from numpy.typing import NDArray

# The search gives up when the number of explored branches times the number of agents reaches this limit.
# That takes a few seconds.
MAX_SEARCH_EFFORT = 400_000
# The heuristic search finds candidate cuts by sorting the agents along eigenvectors of the graph's Laplacian.
# It uses this many eigenvectors.
EIGENVECTOR_COUNT = 8
# The largest graph for which dense matrices are used, since eigenvectors take cubic time.
MAX_SPECTRAL_AGENTS = 1500
# A memory limit on each batch of candidate sets: the number of sets times the number of agents.
_MAX_BATCH_CELLS = 2_000_000
# The number of candidate sets of agents that the heuristic search tries if the graph is too large for dense
# matrices.
_SMALL_GRAPH_AGENTS = 400


def guess_disjoint_closed_sets(near: Sequence[int], r: int) -> tuple[int, int] | None:
    """Search heuristically for two disjoint closed sets, and return None if none are found. A set of agents
    is closed if each member has fewer than ``r`` in-neighbours outside it.

    The candidates are balls around each agent, and prefixes of the orderings given by the Laplacian's first
    eigenvectors. Each candidate and its complement are reduced to their largest closed subsets.

    Args:
        near: each agent's in-neighbours, as a bitmask.
        r: the required robustness, at least 1.
    """
    n = len(near)
    if n > MAX_SPECTRAL_AGENTS:
        return _search_neighbourhoods(near, r)
    links = np.zeros((n, n), np.float32)
    for k, mask in enumerate(near):
        links[k, list(bitmask_indices(mask))] = 1.0
    subsets = _weakly_connected_sets(links)
    for batch in np.array_split(subsets, -(-len(subsets) * n // _MAX_BATCH_CELLS)):
        first = _largest_closed_subsets(batch, links, r)
        second = _largest_closed_subsets(~first, links, r)
        if (hits := np.flatnonzero(first.any(axis=1) & second.any(axis=1))).size:
            first_row, second_row = first[hits[0]], second[hits[0]]
            return _row_to_bitmask(first_row), _row_to_bitmask(second_row)
    return None


def largest_closed_subset(side: int, near: Sequence[int], r: int) -> int:
    """Return the largest subset of ``side`` in which each agent has fewer than ``r`` in-neighbours outside
    the subset. It is unique, because a union of such subsets has the same property.
    """
    while True:
        exposed = 0
        for k in bitmask_indices(side):
            if (near[k] & ~side).bit_count() >= r:
                exposed |= 1 << k
        if not exposed:
            return side
        side ^= exposed


def bitmask_indices(side: int) -> Iterator[int]:
    """Yield the indices of the agents in a bitmask, in ascending order."""
    while side:
        lowest = side & -side
        yield lowest.bit_length() - 1
        side ^= lowest


def find_disjoint_closed_sets(
    near: Sequence[int], r: int, effort: int = MAX_SEARCH_EFFORT
) -> tuple[tuple[int, int] | None, bool]:
    """Find two disjoint closed sets, or prove that there are none. A set of agents is closed if each member
    has fewer than ``r`` in-neighbours outside it.

    The smaller set has at most half of the agents. For each agent in turn, the search looks for such a set
    that contains it and no earlier agent, branching on the members' neighbours. A branch succeeds if its set
    is closed and the complement contains another closed set. It fails if the complement contains none
    (growing the set cannot help), if the set is too large, or if a member must have ``r`` in-neighbours
    outside.

    Args:
        near: each agent's in-neighbours, as a bitmask.
        r: the required robustness, at least 1.
        effort: the search limit, as branches times agents.
    Returns:
        The two sets or None, and whether that answer is proved. It is, unless the limit was reached.
    """
    return _ClosedSetSearch(near, r).run(max(1, effort // len(near)))


class _ClosedSetSearch:
    def __init__(self, in_neighbours: Sequence[int], r: int) -> None:
        self.in_neighbours, self.r = in_neighbours, r
        self.everybody = (1 << len(in_neighbours)) - 1
        self.out_neighbours = [0] * len(in_neighbours)
        for k, mask in enumerate(in_neighbours):
            for j in bitmask_indices(mask):
                self.out_neighbours[j] |= 1 << k

    def run(self, branches: int) -> tuple[tuple[int, int] | None, bool]:
        barred = 0
        # Try to grow a closed set from each agent in turn, lowest degree first. Agents of low degree yield
        # small sets. Once an agent has been tried, later attempts can leave it out.
        for k in sorted(range(len(self.in_neighbours)), key=lambda k: (self.in_neighbours[k].bit_count(), k)):
            open_ = [(1 << k, barred)]
            while open_:
                if not branches:
                    return None, False
                branches -= 1
                grown = self._add_required_agents(*open_.pop())
                if grown is None:
                    continue
                inside, without, next_agent = grown
                second = largest_closed_subset(self.everybody ^ inside, self.in_neighbours, self.r)
                if not second:
                    continue
                if next_agent < 0:
                    return (inside, second), True
                more_barred = self._bar_agents(without, 1 << next_agent)
                if not more_barred & inside:
                    open_.append((inside, more_barred))
                open_.append((inside | 1 << next_agent, without))
            barred = self._bar_agents(barred, 1 << k)
        return None, True

    def _add_required_agents(self, inside: int, barred: int) -> tuple[int, int, int] | None:
        """Grow the set ``inside`` by the agents that it must include in order to become closed. A set is
        closed if each member has fewer than ``r`` in-neighbours outside it.

        The ``barred`` agents may not join. Return the grown set, the barred agents and the next agent to
        branch on, which is -1 if the set is closed.

        The result is None if no sufficiently small closed set contains ``inside``.
        """
        in_neighbours = self.in_neighbours
        r = self.r
        max_size = len(self.in_neighbours) // 2
        while inside.bit_count() <= max_size:
            # Branch next at the member that has the most neighbours already barred from the set. A member may
            # have at most r - 1 neighbours outside the set, so barring a few more forces all its remaining
            # neighbours into the set.
            forced = 0
            pressed = -1
            pressure = (-1, 0)
            for k in bitmask_indices(inside):
                lost = (in_neighbours[k] & barred).bit_count()
                if lost >= r:
                    return None
                undecided = in_neighbours[k] & ~inside & ~barred
                if lost == r - 1:
                    forced |= undecided
                elif lost + undecided.bit_count() >= r and (lost, undecided.bit_count()) > pressure:
                    pressed, pressure = k, (lost, undecided.bit_count())
            if forced:
                inside |= forced
                continue
            if pressed < 0:
                return inside, barred, -1
            undecided = in_neighbours[pressed] & ~inside & ~barred
            # The search next tries one undecided neighbour both inside and outside the set. Choose the one
            # with the most in-neighbours inside, since it most likely belongs there.
            return (
                inside,
                barred,
                max(bitmask_indices(undecided), key=lambda j: ((in_neighbours[j] & inside).bit_count(), -j)),
            )
        return None

    def _bar_agents(self, barred: int, new: int) -> int:
        """Bar the agents in ``new`` from the closed set that the search is building, and return all barred
        agents. An agent with ``r`` or more barred in-neighbours cannot be in that set, so it is barred too.
        """
        while new:
            barred |= new
            listeners = 0
            for j in bitmask_indices(new):
                listeners |= self.out_neighbours[j]
            new = 0
            for k in bitmask_indices(listeners & ~barred):
                if (self.in_neighbours[k] & barred).bit_count() >= self.r:
                    new |= 1 << k
        return barred


def _weakly_connected_sets(links: NDArray[np.float32]) -> NDArray[np.bool_]:
    """Return sets of agents that may be only weakly connected to the rest of the graph. The result is a
    boolean matrix with one row per set and one column per agent.
    """
    n = len(links)
    ball = np.eye(n, dtype=bool)
    subsets = [ball]
    while True:
        wider = ball | ((ball.astype(np.float32) @ links) > 0)
        wider = wider[(wider.sum(axis=1) > ball.sum(axis=1)) & (wider.sum(axis=1) < n)]
        if not len(wider):
            break
        subsets.append(wider)
        ball = wider
    symmetric = (links + links.T) / 2
    _, vectors = np.linalg.eigh(np.diag(symmetric.sum(axis=1)) - symmetric)
    for column in range(1, min(1 + EIGENVECTOR_COUNT, n)):
        rank = np.argsort(np.argsort(vectors[:, column], kind="stable"), kind="stable")
        subsets.append(rank < np.arange(1, n)[:, None])
    candidates = np.concatenate(subsets)
    return np.concatenate([candidates, ~candidates])


def _largest_closed_subsets(
    subsets: NDArray[np.bool_], links: NDArray[np.float32], r: int
) -> NDArray[np.bool_]:
    """Shrink many sets of agents at once, until every remaining member has fewer than ``r`` in-neighbours
    outside its set. This is the vectorised ``largest_closed_subset``; each row of ``subsets`` is one set.
    """
    left = subsets.copy()
    while True:
        exposed = left & (((~left).astype(np.float32) @ links.T) >= r)
        if not exposed.any():
            return left
        left &= ~exposed


def _row_to_bitmask(row: NDArray[np.bool_]) -> int:
    return sum(1 << k for k in np.flatnonzero(row).tolist())


def _search_neighbourhoods(in_neighbours: Sequence[int], r: int) -> tuple[int, int] | None:
    everybody, attempts_left = (1 << len(in_neighbours)) - 1, _SMALL_GRAPH_AGENTS
    for k in sorted(range(len(in_neighbours)), key=lambda k: (in_neighbours[k].bit_count(), k)):
        ball, frontier = 0, 1 << k
        while frontier and ball.bit_count() <= len(in_neighbours) // 2:
            ball |= frontier
            first = largest_closed_subset(ball, in_neighbours, r)
            if first and (second := largest_closed_subset(everybody ^ first, in_neighbours, r)):
                return first, second
            reach = 0
            for j in bitmask_indices(frontier):
                reach |= in_neighbours[j]
            frontier, attempts_left = reach & ~ball, attempts_left - 1
            if not attempts_left:
                return None
    return None
