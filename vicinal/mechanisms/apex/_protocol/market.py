"""Compute the assignment or matching for given bids, once for all agents in a process.

Rows are agents. Columns are items, or the agents of the other side. Dummies without preferences pad the rows
to the number of places, and the shorter side of a matching; being matched to a dummy means staying unmatched.
An agent's *matrix index* is on the opposite side: a column for a row agent, and a row for a column agent.
"""

import functools
import random
from collections import Counter, defaultdict, deque
from collections.abc import Mapping, Sequence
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
    from numpy.typing import NDArray

    from vicinal.mechanisms.apex._protocol.fixed_point import FixedPointRow
    from vicinal.mechanisms.apex._protocol.optimal_assignment import IntegerArray
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.node.protocol.numbers import Matrix, Vector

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
        column: (size,) the column of each row.
        row_prices: for each agent by ascending id, a row with its price for each matrix index, in units of
            1 / WEIGHT_SCALE tokens.
        lotteries: likewise, its probability of getting each matrix index.
        charges: what each agent pays, in tokens.
        pools: as returned by ``AssignmentMarket.equal_treatment_groups``.
    """

    column: IntegerArray
    row_prices: IntegerArray
    lotteries: Matrix
    charges: Sequence[float]
    pools: IntegerArray | None = None


class AssignmentMarket:
    """The utilities of all agents, arranged as an assignment problem.

    Args:
        wishes: the preferences of all agents, by ascending id.
        sides: the ids on both sides, in the order that the utilities use; None if columns are items.
        capacities: the number of places in each item; None means one each.
        forbidden: the (row agent, index of an item or partner) pairs that must not occur.
        complete: whether every matching must have as many pairs as ``forbidden`` permits.
        square: whether every place is a column. Otherwise every open item is.
        agent_order: the ids in the order that breaks ties, which may include absent agents; None means
            ascending.

    Attributes:
        size: the number of rows, which is also the number of places.
        places: the number of places in each column.
        own, theirs: (size, columns) the utilities of the row agents and of the column agents.
    """

    def __init__(
        self,
        wishes: tuple[AgentPreferences, ...],
        sides: tuple[tuple[str, ...], ...] | None,
        capacities: tuple[int, ...] | None = None,
        forbidden: tuple[tuple[str, int], ...] = (),
        complete: bool = False,
        square: bool = False,
        agent_order: tuple[str, ...] | None = None,
    ) -> None:
        self.agents = tuple(agent for agent, _, _ in wishes)
        rows = [entry for entry in wishes if entry[1] == 0]
        columns = [entry for entry in wishes if entry[1] == 1]
        # Map each agent to its side of the market and its index on that side of the assignment matrix.
        self.seats: Mapping[AgentId, tuple[int, int]] = {
            agent: (side, k)
            for side, members in enumerate((rows, columns))
            for k, (agent, _, _) in enumerate(members)
        }
        self._positions = [self.seats[agent] for agent in self.agents]
        self._side, self._index_on_side = np.array(self._positions).T
        self._two_sided = sides is not None
        self._latest_prices: IntegerArray | None = None
        if sides is None:
            self._lay_out_items(rows, capacities, square=square)
        else:
            if complete:
                # Provide just enough dummies for the agents that a largest matching leaves out.
                size = len(wishes) - _count_possible_pairs(rows, columns, sides[1], forbidden)
            elif forbidden or any(row[-1] > min(row) for _, _, row in wishes):
                size = len(wishes)  # agents on both sides may stay unmatched, so add one dummy per agent
            else:
                size = max(len(rows), len(columns))
            self._lay_out_partners(rows, columns, sides, size)
        self.allowed = self._find_allowed_pairs(forbidden) if forbidden else None
        self._identical_groups = self.identical_groups()
        self._precedence = None if agent_order is None else self._order_rows_and_columns(agent_order)

    def _order_rows_and_columns(self, agent_order: Sequence[str]) -> tuple[IntegerArray, IntegerArray]:
        """Return the rows and the columns in the order of their agents. Items and dummies stay in place."""
        rows, columns = np.arange(self.size), np.arange(len(self.places))
        seats = [self.seats[agent] for agent in agent_order if agent in self.seats]
        for side, indices in enumerate((rows, columns)):
            ordered = [k for agent_side, k in seats if agent_side == side]
            indices[: len(ordered)] = ordered
        return rows, columns

    def _lay_out_items(
        self, agents: list[AgentPreferences], capacities: tuple[int, ...] | None, *, square: bool
    ) -> None:
        """Build the matrices with a column for each item or, if ``square``, for each of its places."""
        self._width = len(agents[0][2])
        counts = np.minimum(capacities or [1] * self._width, len(agents))
        items = np.arange(len(counts)).repeat(counts) if square else np.flatnonzero(counts)
        self.size = int(counts.sum())
        self.places: IntegerArray = np.ones(self.size, np.int64) if square else counts[items]
        self.own, self.theirs = np.zeros((2, self.size, len(self.places)), np.int64)
        for i, (_, _, utilities) in enumerate(agents):
            self.own[i] = np.array(utilities)[items]
        # For each side of the market, the index in its agents' utility lists of each index of the matrix.
        self._entries = [items]

    def _lay_out_partners(
        self,
        rows: list[AgentPreferences],
        columns: list[AgentPreferences],
        sides: tuple[tuple[str, ...], ...],
        size: int,
    ) -> None:
        """Build square matrices for the two sides of a matching, filled up to ``size`` with dummies."""
        self.size = size
        self.places = np.ones(size, np.int64)
        self.own, self.theirs = np.zeros((2, size, size), np.int64)
        for i, (_, _, utilities) in enumerate(rows):
            self.own[i] = _utilities_for_present_partners(utilities, columns, sides[1], size)
        for j, (_, _, utilities) in enumerate(columns):
            self.theirs[:, j] = _utilities_for_present_partners(utilities, rows, sides[0], size)
        self._entries = [
            np.array(_utilities_for_present_partners(tuple(range(len(names) + 1)), others, names, size))
            for others, names in ((columns, sides[1]), (rows, sides[0]))
        ]
        self._width = max(map(len, sides))

    def _find_allowed_pairs(self, forbidden: Sequence[tuple[str, int]]) -> NDArray[np.bool_]:
        """Return a Boolean matrix of the items or partners that each agent can get.

        An entry is true if its pair occurs in some complete assignment that has no forbidden pair.
        """
        permitted = np.ones_like(self.own)
        for agent, index in forbidden:
            if agent in self.seats:
                permitted[self.seats[agent][1], self._entries[0] == index] = 0
        loss = solve_assignment(permitted, None, self.places).loss
        allowed: NDArray[np.bool_] = (permitted == 1) & (loss == 1)
        return allowed

    def identical_groups(self) -> list[list[int]]:
        """Return the groups of two or more identical agents, as indices into ``agents``.

        Agents are identical if they have the same utilities and the other side is indifferent between them.
        """
        groups: dict[tuple[int, bytes, bytes], list[int]] = {}
        row_utilities = self.own if self.allowed is None else np.where(self.allowed, self.own, -1)
        for number, (side, k) in enumerate(self._positions):
            key = side, row_utilities.take(k, side).tobytes(), self.theirs.take(k, side).tobytes()
            groups.setdefault(key, []).append(number)
        return [group for group in groups.values() if len(group) > 1]

    def equal_treatment_groups(self, bids: Sequence[int]) -> IntegerArray | None:
        """Find the agents that must be treated equally because they are identical and bid the same.

        Each such group is a pool. The result has a pool label for each row and each column of the assignment
        matrix.

        Permuting such a pool maps an optimal assignment to another one, so the uniform lottery over these
        permutations is a VCG outcome too. Returns None if no agents are identical.
        """
        if not self._identical_groups:
            return None
        labels = np.tile(np.arange(self.size), (2, 1))
        for group in self._identical_groups:
            first: dict[int, int] = {}
            for number in group:
                side, k = self._positions[number]
                labels[side, k] = first.setdefault(bids[number], k)
        return labels

    def settle(self, bids: Sequence[int]) -> AssignmentRound:
        """Compute one round's assignment, and every agent's prices, lottery and charge."""
        row_weights, column_weights = self.bid_weighted_utilities(bids)
        assignment = solve_assignment(
            row_weights + column_weights, self.allowed, self.places, self._latest_prices, self._precedence
        )
        self._latest_prices = assignment.prices
        pools = self.equal_treatment_groups(bids)
        labels = np.tile(np.arange(self.size), (2, 1)) if pools is None else pools
        width = len(self.places)
        prices = np.empty((len(self.agents), width), np.int64)
        lotteries, charges = np.empty(prices.shape), np.empty(len(prices))
        for side in range(1 + self._two_sided):
            if self.allowed is not None:
                menus = vcg_prices_of_allowed_pairs(
                    assignment.loss, row_weights if side else column_weights, self.allowed, 1 - side
                )
            else:
                menus = (
                    vcg_prices_for_columns(assignment.loss, row_weights)
                    if side
                    else vcg_prices_for_rows(assignment.loss, column_weights)
                )
            menus, assigned = (menus.T, assignment.column.argsort()) if side else (menus, assignment.column)
            # A pool shares its members' outcomes evenly, and so do the pools of the other side.
            agents, other = self._side == side, labels[1 - side, :width]
            indices = self._index_on_side[agents]
            pool = labels[side, indices]
            assigned_counts = np.bincount(
                pool * width + assigned[indices], minlength=self.size * width
            ).reshape(-1, width)[pool]
            hits = np.bincount(pool * width + other[assigned[indices]], minlength=self.size * width)
            members = np.bincount(pool)[pool]
            prices[agents] = menus[indices]
            lotteries[agents] = hits.reshape(-1, width)[pool][:, other] / (
                np.bincount(other)[other] * members[:, None]
            )
            charges[agents] = (assigned_counts * menus[indices]).sum(axis=1) / (members * WEIGHT_SCALE)
        return AssignmentRound(assignment.column, prices, lotteries, charges.tolist(), pools)

    def draw_matrix_index(self, bids: Sequence[Sequence[int]], number: float, agent: AgentId) -> int:
        """Draw an agent's final item or partner, and return its index in the assignment matrix.

        The uniform random ``number`` in [0, 1) selects a round, and breaks that round's ties between
        identical agents.
        """
        settled = solve_round(self, tuple(bids[int(number * len(bids))]))
        column = settled.column
        if settled.pools is not None:
            rng = random.Random(int(number * 2**53))
            shuffled = np.empty_like(settled.pools)
            for side, labels in enumerate(settled.pools):
                # Shuffle by sorting random keys. Unlike shuffle(), this is stable across Python versions.
                keys = [rng.random() for _ in labels]
                shuffled[side, np.argsort(labels, kind="stable")] = np.lexsort((keys, labels))
            columns_of_shuffled_rows = _sort_within_pools(column, settled.pools)[shuffled[0]]
            column = shuffled[1, columns_of_shuffled_rows]
        return self.assigned_matrix_index(column, agent)

    def maximise_welfare(self) -> IntegerArray:
        """Return the column of each row in the first assignment with the largest sum of utilities."""
        weights = self.own + self.theirs
        return solve_assignment(weights, self.allowed, self.places, None, self._precedence).column

    def to_outcome_index(self, agent: AgentId, place: int) -> int:
        """Convert an index of the assignment matrix to an index into the agent's list of items or partners.
        An index past the last partner means that the agent stays unmatched.
        """
        return int(self._entries[self.seats[agent][0]][place])

    def utilities_in_matrix_order(self, agent: AgentId, wish: FixedPointRow) -> IntegerArray:
        """Reorder an agent's utilities for items or partners to match the indices of the assignment
        matrix.
        """
        reordered: IntegerArray = np.array(wish, np.int64)[self._entries[self.seats[agent][0]]]
        return reordered

    def lottery_in_outcome_order(self, agent: AgentId, lottery: Vector) -> Vector:
        """Convert an agent's lottery over indices of the assignment matrix to one over items or partners."""
        return np.asarray(np.bincount(self._entries[self.seats[agent][0]], lottery, self._width), float)

    def bid_weighted_utilities(self, bids: Sequence[int]) -> tuple[IntegerArray, IntegerArray]:
        """Return a matrix of bid-weighted utilities for each of the market's two sides.

        The matrix of the row agents comes first. ``bids`` is ordered by agent id.
        """
        side_bids = np.zeros((2, self.size), np.int64)
        side_bids[self._side, self._index_on_side] = bids
        rows, columns = side_bids[0, :, None], side_bids[1, : len(self.places)]
        return rows * self.own >> WEIGHT_SHIFT, columns * self.theirs >> WEIGHT_SHIFT

    def utilities(self, agent: AgentId) -> IntegerArray:
        """Return an agent's utility for each partner or item, in the order of the assignment matrix."""
        side, k = self.seats[agent]
        utilities: IntegerArray = self.own[k] if side == 0 else self.theirs[:, k]
        return utilities

    def assigned_matrix_index(self, column: IntegerArray, agent: AgentId) -> int:
        """Return the matrix index of an agent's item or partner, given the column of each row."""
        side, k = self.seats[agent]
        return int(column[k] if side == 0 else (column == k).argmax())


def _sort_within_pools(column: IntegerArray, pools: IntegerArray) -> IntegerArray:
    """Return the lexicographically first assignment that exchanges within pools can make of ``column``.

    All of these give the same lotteries, so a seed must draw the same outcome from each.
    """
    row_pools, column_pools = pools.tolist()
    vacant: dict[int, deque[int]] = defaultdict(deque)  # the places of each pool of columns, ascending
    for j in sorted(column.tolist()):
        vacant[column_pools[j]].append(j)
    owed: dict[int, Counter[int]] = defaultdict(Counter)  # how many of them each pool of rows gets
    for pool, j in zip(row_pools, column.tolist(), strict=True):
        owed[pool][column_pools[j]] += 1
    first = []
    for pool in row_pools:
        _, other = min((vacant[other][0], other) for other, count in owed[pool].items() if count)
        owed[pool][other] -= 1
        first.append(vacant[other].popleft())
    return np.array(first, np.int64)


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
    present = [row[names.index(agent)] for agent, _, _ in others]
    return present + [row[-1]] * (size - len(present))


@functools.lru_cache(maxsize=16)
def get_cached_market(
    wishes: tuple[AgentPreferences, ...],
    sides: tuple[tuple[str, ...], ...] | None,
    capacities: tuple[int, ...] | None,
    forbidden: tuple[tuple[str, int], ...],
    complete: bool,
    square: bool,
    agent_order: tuple[str, ...] | None,
) -> AssignmentMarket:
    """Return a cached market, shared by all agents in the process that have the same preference data."""
    return AssignmentMarket(wishes, sides, capacities, forbidden, complete, square, agent_order)


@functools.lru_cache(maxsize=128)
def solve_round(market: AssignmentMarket, bids: tuple[int, ...]) -> AssignmentRound:
    """Solve one round's assignment. The cache lets all agents in a process share the solve."""
    return market.settle(bids)
