"""Compute the assignment or matching for given bids, once for all agents in a process.

Rows are agents. Columns are items, or the agents of the other side. The shorter side is padded with dummies
that have no preferences; being matched to a dummy means staying unmatched. A *place* is an index on the
opposite side: a column for a row agent, and a row for a column agent.
"""

from __future__ import annotations

import functools
import random
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.apex._protocol.fixed_point import UNIT
from vicinal.mechanisms.apex._protocol.optimal_assignment import (
    solve_assignment,
    vcg_prices_for_columns,
    vcg_prices_for_rows,
    vcg_prices_of_allowed_pairs,
)

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from numpy.typing import NDArray

    from vicinal.mechanisms.apex._protocol.fixed_point import FixedPointRow
    from vicinal.mechanisms.apex._protocol.optimal_assignment import IntegerArray
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.node.protocol.numbers import Vector

# An assignment weight is a bid times a utility, shifted right by this many bits so that sums of weights are
# exact in float64. The resulting weights are in units of 2^-30.
WEIGHT_SHIFT = 10
WEIGHT_SCALE = UNIT * UNIT >> WEIGHT_SHIFT

# An agent's preferences: (agent, side, utilities). The side is 1 for the second group of a matching, and 0
# otherwise. Utilities are fixed-point integers scaled by UNIT; in a matching, the last one is for staying
# unmatched.
AgentPreferences = tuple[str, int, tuple[int, ...]]


@dataclass(frozen=True, slots=True)
class AssignmentRound:
    """The assignment and prices of one round, which are bit-identical at every agent.

    Attributes:
        column, row: (n,) the column of each row, and the row of each column.
        row_prices: (n, n) the price of column j for row i, in units of 1 / WEIGHT tokens.
        column_prices: (n, n) the price of row i for column j, at [i, j].
        pools: as returned by ``AssignmentMarket.equal_treatment_groups``.
    """

    column: IntegerArray
    row: IntegerArray
    row_prices: IntegerArray
    column_prices: IntegerArray
    pools: IntegerArray | None = None


class AssignmentMarket:
    """The utilities of all agents, arranged as a square assignment problem.

    Args:
        wishes: the preferences of all agents, by ascending id.
        sides: the ids on both sides, in the order that the utilities use; None if columns are items.
        capacities: the number of places in each item; None means one each. Every place is a column.
        symmetric: whether identical agents share their places, and agents on both sides may stay unmatched.
        forbidden: the (row agent, index of an item or partner) pairs that must not occur.
        complete: whether every matching must have as many pairs as ``forbidden`` permits.
    """

    def __init__(
        self,
        wishes: tuple[AgentPreferences, ...],
        sides: tuple[tuple[str, ...], ...] | None,
        capacities: tuple[int, ...] | None = None,
        symmetric: bool = False,
        forbidden: tuple[tuple[str, int], ...] = (),
        complete: bool = False,
    ) -> None:
        self.agents = tuple(agent for agent, _, _ in wishes)
        rows = [wish for wish in wishes if wish[1] == 0]
        columns = [wish for wish in wishes if wish[1] == 1]
        if sides is None:
            items = np.repeat(np.arange(len(rows[0][2])), [min(c, len(rows)) for c in capacities or (1,)])
            n = len(items)
        elif complete:
            # Provide just enough dummies for the agents that a largest matching leaves out.
            n = len(wishes) - _count_possible_pairs(rows, columns, sides[1], forbidden)
        elif forbidden or (symmetric and any(row[-1] > min(row) for _, _, row in wishes)):
            n = len(wishes)  # agents on both sides may stay unmatched, so add one dummy per agent
        else:
            n = max(len(rows), len(columns))
        self.size = n
        self.own, self.theirs = np.zeros((n, n), np.int64), np.zeros((n, n), np.int64)
        for i, (_, _, row) in enumerate(rows):
            self.own[i] = (
                np.array(row)[items]
                if sides is None
                else _utilities_for_present_partners(row, columns, sides[1], n)
            )
        for j, (_, _, row) in enumerate(columns):
            self.theirs[:, j] = (
                _utilities_for_present_partners(row, rows, sides[0], n) if sides is not None else 0
            )
        # Map each agent to its side of the market and its index on that side of the assignment matrix.
        self.seats: Mapping[AgentId, tuple[int, int]] = {
            agent: (side, k)
            for side, one in enumerate((rows, columns))
            for k, (agent, _, _) in enumerate(one)
        }
        self._bidding = [self.seats[agent] for agent in self.agents]
        # The assignment matrix and the agents' utility lists number the items or partners differently. Build
        # a lookup from matrix index to list index for each side of the market.
        if sides is None:
            self._entries, self._width = [items], len(rows[0][2])
        else:
            self._entries = [
                np.array(_utilities_for_present_partners(tuple(range(len(names) + 1)), others, names, n))
                for others, names in ((columns, sides[1]), (rows, sides[0]))
            ]
            self._width = max(map(len, sides)) if symmetric else n
        # Convert matrix indices to the indices that results report. Version 0.1 reported a partner's matrix
        # index directly, so its runs need no conversion.
        self._outcomes = self._entries if symmetric or sides is None else [np.arange(n)] * 2
        self.allowed = self._find_allowed_pairs(forbidden) if forbidden else None
        self._twins = self.identical_groups() if symmetric else []

    def _find_allowed_pairs(self, forbidden: Sequence[tuple[str, int]]) -> NDArray[np.bool_]:
        """Return a Boolean matrix of the items or partners that each agent can get.

        An entry is true if its pair occurs in some complete assignment that has no forbidden pair.
        """
        permitted = np.ones((self.size, self.size), np.int64)
        for agent, index in forbidden:
            if agent in self.seats:
                permitted[self.seats[agent][1], self._entries[0] == index] = 0
        allowed: NDArray[np.bool_] = (permitted == 1) & (solve_assignment(permitted).loss == 1)
        return allowed

    def identical_groups(self) -> list[list[int]]:
        """Return the groups of two or more identical agents, as indices into ``agents``.

        Agents are identical if they have the same utilities and the other side is indifferent between them.
        """
        groups: dict[tuple[int, bytes, bytes], list[int]] = {}
        own = self.own if self.allowed is None else np.where(self.allowed, self.own, -1)
        for number, (side, k) in enumerate(self._bidding):
            key = side, own.take(k, side).tobytes(), self.theirs.take(k, side).tobytes()
            groups.setdefault(key, []).append(number)
        return [group for group in groups.values() if len(group) > 1]

    def equal_treatment_groups(self, bids: Sequence[int]) -> IntegerArray | None:
        """Find the agents that must be treated equally because they are identical and bid the same.

        Each such group is a pool. The result has a pool label for each row and each column of the assignment
        matrix.

        Permuting such a pool maps an optimal assignment to another one, so the uniform lottery over these
        permutations is a VCG outcome too. Returns None if no agents are identical.
        """
        if not self._twins:
            return None
        labels = np.tile(np.arange(self.size), (2, 1))
        for group in self._twins:
            first: dict[int, int] = {}
            for number in group:
                side, k = self._bidding[number]
                labels[side, k] = first.setdefault(bids[number], k)
        return labels

    def lottery_and_charge(self, settled: AssignmentRound, agent: AgentId) -> tuple[Vector, float]:
        """Return an agent's probability of getting each item or partner in one round, and its charge. Each
        copy of an item has its own entry.
        """
        prices = self.prices(settled, agent)
        if settled.pools is None:
            place, certain = self.assigned_matrix_index(settled, agent), np.zeros(self.size)
            certain[place] = 1.0
            return certain, int(prices[place]) / WEIGHT_SCALE
        side, k = self.seats[agent]
        own, other = settled.pools[side], settled.pools[1 - side]
        places = (settled.column if side == 0 else settled.row)[own == own[k]]
        hits = np.bincount(other[places], minlength=self.size)[other]
        lottery = hits / (np.bincount(other)[other] * len(places))
        return lottery, int(prices[places].sum()) / (len(places) * WEIGHT_SCALE)

    def draw_matrix_index(self, bids: Sequence[Sequence[int]], number: float, agent: AgentId) -> int:
        """Draw an agent's final item or partner, and return its index in the assignment matrix.

        The uniform random ``number`` in [0, 1) selects a round, and breaks that round's ties between
        identical agents.
        """
        settled = solve_round(self, tuple(bids[int(number * len(bids))]))
        if settled.pools is None:
            return self.assigned_matrix_index(settled, agent)
        rng = random.Random(int(number * 2**53))
        shuffled = np.empty_like(settled.pools)
        for side, labels in enumerate(settled.pools):
            # Shuffle by sorting random keys. Unlike shuffle(), this is stable across Python versions.
            keys = [rng.random() for _ in labels]
            shuffled[side, np.argsort(labels, kind="stable")] = np.lexsort((keys, labels))
        column = shuffled[1, settled.column[shuffled[0]]].tolist()
        side, k = self.seats[agent]
        return int(column[k] if side == 0 else column.index(k))

    def to_outcome_index(self, agent: AgentId, place: int) -> int:
        """Convert an index of the assignment matrix to an index into the agent's list of items or partners.
        An index past the last partner means that the agent stays unmatched.
        """
        return int(self._outcomes[self.seats[agent][0]][place])

    def utilities_in_matrix_order(self, agent: AgentId, wish: FixedPointRow) -> IntegerArray:
        """Reorder an agent's utilities for items or partners to match the indices of the assignment
        matrix.
        """
        found: IntegerArray = np.array(wish, np.int64)[self._entries[self.seats[agent][0]]]
        return found

    def lottery_in_outcome_order(self, agent: AgentId, lottery: Vector) -> Vector:
        """Convert an agent's lottery over indices of the assignment matrix to one over items or partners."""
        return np.asarray(np.bincount(self._outcomes[self.seats[agent][0]], lottery, self._width), float)

    def bid_weighted_utilities(self, bids: Sequence[int]) -> tuple[IntegerArray, IntegerArray]:
        """Return a square matrix of bid-weighted utilities for each of the market's two sides.

        The matrix of the row agents comes first. ``bids`` is ordered by agent id.
        """
        found = np.zeros((2, self.size), np.int64)
        for (side, k), bid in zip(self._bidding, bids, strict=True):
            found[side, k] = bid
        return found[0][:, None] * self.own >> WEIGHT_SHIFT, found[1] * self.theirs >> WEIGHT_SHIFT

    def utilities(self, agent: AgentId) -> IntegerArray:
        """Return an agent's utility for each partner or item, in the order of the assignment matrix. An item
        appears once per unit of its capacity.
        """
        side, k = self.seats[agent]
        found: IntegerArray = self.own[k] if side == 0 else self.theirs[:, k]
        return found

    def assigned_matrix_index(self, settled: AssignmentRound, agent: AgentId) -> int:
        """Return the matrix index of the item or partner assigned to an agent."""
        side, k = self.seats[agent]
        return int((settled.column if side == 0 else settled.row)[k])

    def prices(self, settled: AssignmentRound, agent: AgentId) -> IntegerArray:
        """Return the price that an agent would pay for each partner or item in one round. An item appears
        once per unit of its capacity.
        """
        side, k = self.seats[agent]
        found: IntegerArray = settled.row_prices[k] if side == 0 else settled.column_prices[:, k]
        return found


def _count_possible_pairs(
    rows: Sequence[AgentPreferences],
    columns: Sequence[AgentPreferences],
    names: tuple[str, ...],
    forbidden: Sequence[tuple[str, int]],
) -> int:
    """Return the size of a largest matching without forbidden pairs. ``names`` is the second side."""
    size, banned = max(len(rows), len(columns)), {(agent, names[k]) for agent, k in forbidden}
    permitted = np.zeros((size, size), np.int64)
    for k, (agent, _, _) in enumerate(rows):
        permitted[k, : len(columns)] = [(agent, other) not in banned for other, _, _ in columns]
    return int(permitted[np.arange(size), solve_assignment(permitted).column].sum())


def _utilities_for_present_partners(
    row: FixedPointRow, others: Sequence[AgentPreferences], names: tuple[str, ...], size: int
) -> list[int]:
    """Return an agent's utilities for the partners that are present (``others``).

    ``row`` holds its utilities for all possible partners. The result is padded to length ``size`` with its
    utility of staying unmatched.
    """
    there = [row[names.index(agent)] for agent, _, _ in others]
    return there + [row[-1]] * (size - len(there))


@functools.lru_cache(maxsize=16)
def get_cached_market(
    wishes: tuple[AgentPreferences, ...],
    sides: tuple[tuple[str, ...], ...] | None,
    capacities: tuple[int, ...] | None = None,
    symmetric: bool = False,
    forbidden: tuple[tuple[str, int], ...] = (),
    complete: bool = False,
) -> AssignmentMarket:
    """Return a cached market, shared by all agents in the process that have the same preference data."""
    return AssignmentMarket(wishes, sides, capacities, symmetric, forbidden, complete)


@functools.lru_cache(maxsize=128)
def solve_round(market: AssignmentMarket, bids: tuple[int, ...]) -> AssignmentRound:
    """Solve one round's assignment. The cache lets all agents in a process share the solve."""
    own, theirs = market.bid_weighted_utilities(bids)
    found = solve_assignment(own + theirs, market.allowed)
    row = np.empty(market.size, np.int64)
    row[found.column] = np.arange(market.size)
    if market.allowed is None:
        prices = vcg_prices_for_rows(found.loss, theirs), vcg_prices_for_columns(found.loss, own)
    else:
        prices = (
            vcg_prices_of_allowed_pairs(found.loss, theirs, market.allowed, 1),
            vcg_prices_of_allowed_pairs(found.loss, own, market.allowed, 0),
        )
    return AssignmentRound(found.column, row, *prices, market.equal_treatment_groups(bids))
