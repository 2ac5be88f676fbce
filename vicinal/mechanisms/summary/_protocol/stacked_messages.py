"""Index arithmetic for the vectorised summary mechanism, which stacks many agents' messages in one array."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.summary._protocol.contracts import SummaryView

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.mechanisms.summary._protocol.contracts import SummaryContract
    from vicinal.mechanisms.summary._protocol.tree_position import TreePosition
    from vicinal.mechanisms.summary._protocol.weights import SummaryParameters
    from vicinal.node.consensus._vectorised.tree_election import VectorisedSpanningTree
    from vicinal.node.protocol import Accepts, AgentId
    from vicinal.node.protocol.numbers import Matrix, Vector


class StackedMessageIndex:
    """An index into the matrix that stacks the messages of a group of agents (the members). It locates each
    agent's own message and the rows that the agent reads from its neighbours.

    The rows of tree neighbours outside the group follow the members' rows.
    """

    def __init__(
        self, members: Sequence[AgentId], places: Sequence[TreePosition], agreed: Sequence[SummaryParameters]
    ) -> None:
        self._positions = places
        start: dict[AgentId, int] = {}
        row = 0
        for i, position in zip(members, places, strict=True):
            start[i], row = row, row + position.own.rows
        # The tree neighbours outside the group, in the order in which their messages are stacked.
        self._outside: list[AgentId] = []
        for position in places:
            for j in position.own.neighbours:
                if j not in start:
                    start[j], row = row, row + position.layouts[j].rows
                    self._outside.append(j)

        added: list[int] = []
        segments: list[int] = []
        repeated: list[int] = []
        echoes: list[int] = []
        for position in places:
            selection = position.reads(start)
            segments.extend(len(added) + first for first in selection.segments)
            added.extend(selection.added)
            repeated.extend(selection.repeated)
            echoes.append(selection.echo)
        self._added, self._segments = np.array(added), np.array(segments)
        self._repeated, self._echoes = np.array(repeated), np.array(echoes)
        degree = np.array([len(position.own.neighbours) for position in places])
        carried = np.array([len(position.own.carried) for position in places])
        self._together = not agreed[0].by_good
        weights = np.concatenate(
            [
                np.stack(
                    [
                        agent_parameters.norm[0],
                        *(agent_parameters.norm[1][j] for j in position.own.neighbours),
                    ]
                )
                for agent_parameters, position in zip(agreed, places, strict=True)
            ]
        )
        self._assign_rows(degree, carried, weights)

    def _assign_rows(self, degree: NDArray[np.intp], carried: NDArray[np.intp], weights: Matrix) -> None:
        """Find which rows of the stacked message array belong to each agent (member) of the group.

        Args:
            degree, carried: each member's number of tree neighbours, and of demands that it copies.
            weights: the norm's weights for each member's demand and subtree sums, in message order.
        """
        self._ends = np.cumsum(1 + degree + carried)
        self.count = int(self._ends[-1])
        # The rows of the stacked messages that hold the agents' own demands.
        self.own = np.append(0, self._ends[:-1])
        # The rows of the stacked messages that hold the total demand of a subtree.
        self._behind = _concatenate_ranges(self.own + 1, degree)
        # The rows of the stacked messages that hold a copy of a neighbour's demand.
        self._carried = _concatenate_ranges(self.own + 1 + degree, carried)
        # Each agent sums a range of message rows to get the other agents' total demand. The range starts at
        # the agent's own demand, which is set to 0 first, so that the sum matches ``np.add.reduce`` bit for
        # bit.
        self._sums = np.stack([self.own, self.own + 1 + degree], axis=1).ravel()
        # Each of these ranges covers the rows of one agent's message that follow its own demand. The method
        # ``relay_penalties`` sums the penalties for inaccurate relaying over each range. It starts the sum
        # one entry early, at the demand's last entry, which it sets to 0.
        self._flat = np.stack([self.own + 1, self._ends], axis=1).ravel()
        self._order = np.argsort(-degree, kind="stable")
        self._longer = [int((degree > p).sum()) for p in range(int(degree.max()))]

        # The message norm divides each row by a weight, so precompute the reciprocals. Rows that copy a
        # neighbour's demand get 0, because that neighbour includes them in its own residual.
        self._inverse = np.zeros((self.count, weights.shape[1]))
        self._inverse[np.sort(np.concatenate([self.own, self._behind]))] = 1.0 / weights

    def of(self, messages: Matrix, k: int) -> Matrix:
        """Extract the message of the group's k-th agent from ``messages``, the array of all messages."""
        return messages[self.own[k] : self._ends[k]]

    @property
    def shape(self) -> tuple[int, int]:
        """The shape of the array that holds the messages of all agents in the group."""
        return self._inverse.shape[0], self._inverse.shape[1]

    def accepts(self, k: int) -> Accepts:
        """Return the validator for messages to the group's k-th agent; see ``SummaryContract.accepts``."""
        layouts, goods = self._positions[k].layouts, self._inverse.shape[1]

        def accepts(body: object, src: AgentId) -> bool:
            shape = (layouts[src].rows, goods) if src in layouts else None
            return type(body) is np.ndarray and body.shape == shape and body.dtype == np.float64

        return accepts

    def view(self, sent: Matrix, outside: Mapping[AgentId, Matrix]) -> SummaryView:
        """Decode the neighbours' messages for every agent in the group.

        In the result, ``targets`` has the shape of ``sent``, and the other fields have shape (agents, goods).
        """
        messages = sent
        if self._outside:
            messages = np.concatenate([sent, *(outside[j] for j in self._outside)])
        # Add a spare row, so that the end of the last agent's range is a valid index for ``reduceat``.
        targets = np.zeros((self.count + 1, sent.shape[1]))
        targets[self._behind] = np.add.reduceat(messages[self._added], self._segments, axis=0)
        others = self._others_total_demand(targets)
        targets[self._carried] = messages[self._repeated]
        return SummaryView(others, messages[self._echoes], targets[:-1])

    def _others_total_demand(self, targets: Matrix) -> Matrix:
        """Return, for each agent, the total demand of all other agents.

        The demands of its neighbours' subtrees are added in the same order as by ``np.add.reduce`` for a
        single agent, so the results are bit-identical.
        """
        if targets.shape[1] == 1:
            return np.asarray(np.add.reduceat(targets, self._sums, axis=0)[::2])
        total = np.zeros((len(self.own), targets.shape[1]))
        first = self.own[self._order] + 1
        for offset, members in enumerate(self._longer):
            total[self._order[:members]] += targets[first[:members] + offset]
        return total

    def relay_penalties(self, messages: Matrix, targets: Matrix, penalty: Vector | float) -> Vector:
        """Return each agent's tax penalty for relaying demands inaccurately. ``targets`` holds the sums and
        copies of demands that it should have sent.
        """
        goods = messages.shape[1]
        penalties = np.append(penalty * np.square(messages - targets), np.zeros((1, goods)), axis=0)
        penalties[self.own] = 0.0
        offsets = self._flat * goods
        offsets[::2] -= 1
        return np.asarray(np.add.reduceat(penalties.ravel(), offsets)[::2])

    def residual(self, reply: Matrix, messages: Matrix, view: SummaryView) -> Vector:
        """Return each agent's distance from its best response; see ``SummaryContract.residual``."""
        echoes = (view.own - messages[self.own]) * self._inverse[self.own]
        return np.asarray(
            np.maximum(self._norm((reply - messages) * self._inverse), self._row_lengths(echoes))
        )

    def size(self, message: Matrix) -> Vector:
        """Return the weighted norm of each agent's message; see ``SummaryContract.size``."""
        return self._norm(message * self._inverse)

    def _norm(self, scaled: Matrix) -> Vector:
        return np.asarray(np.maximum.reduceat(self._row_lengths(scaled), self.own))

    def _row_lengths(self, scaled: Matrix) -> Vector:
        if self._together:
            return np.asarray(np.sqrt(np.add.reduce(scaled * scaled, axis=1)))
        return np.asarray(np.maximum.reduce(np.abs(scaled), axis=1))


class WholeTreeMessageIndex(StackedMessageIndex):
    """A ``StackedMessageIndex`` for a vectorised group that holds the whole network. It is built
    directly from the spanning tree's arrays, and requires separable utilities.

    Args:
        tree: the spanning tree.
        demand_weights, subtree_weights: the norm's weights for each agent's demand, and for the sum behind
            each tree edge.
    """

    def __init__(self, tree: VectorisedSpanningTree, demand_weights: Matrix, subtree_weights: Matrix) -> None:
        self._outside, self._together = [], False
        degree, neighbour = tree.sizes, tree.neighbour
        first_edge = np.cumsum(degree) - degree
        # Each agent's message includes copies of its children's demands. The root's first child also includes
        # a copy of the root's demand.
        copies = tree.downward.copy()
        copies[first_edge[neighbour[0]]] = True
        self._assign_rows(
            degree,
            tree.filter_items(copies).sizes,
            np.insert(subtree_weights, first_edge, demand_weights, axis=0),
        )
        self._repeated = self.own[neighbour[copies]]
        self._echoes = self._carried[np.argsort(neighbour[copies])]
        # The total demand beyond a tree edge is the neighbour's own demand plus the totals that the neighbour
        # reports for its other edges.
        term_counts, back = degree[neighbour], self._behind[np.argsort(neighbour, kind="stable")]
        self._segments = np.cumsum(term_counts) - term_counts
        self._added = _concatenate_ranges(self.own[neighbour], term_counts)
        self._added += self._added >= np.repeat(back, term_counts)

    def accepts(self, k: int) -> Accepts:
        """Return a validator for messages from agents in other processes. It rejects every message,
        because this process runs all agents.
        """
        return lambda body, src: False


def _concatenate_ranges(first: NDArray[np.intp], count: NDArray[np.intp]) -> NDArray[np.intp]:
    """Concatenate ``range(first[k], first[k] + count[k])`` for every k."""
    before = np.cumsum(count) - count
    return np.asarray(np.repeat(first - before, count) + np.arange(int(count.sum())))


class SummaryContractBatch:
    """The vectorised allocation and tax rules of a group of agents in the summary mechanism. See
    ``vicinal.mechanisms.game.vectorised.ContractBatch``.
    """

    def __init__(self, rows: StackedMessageIndex, contract: SummaryContract) -> None:
        self._rows, self._contract = rows, contract
        self.of = rows.of
        self.accepts = rows.accepts
        self.view = rows.view
        self.residual, self.size = rows.residual, rows.size

    def opening(self) -> Matrix:
        """Return the initial messages, which are all zero."""
        return np.zeros(self._rows.shape)

    def best_response(self, view: SummaryView) -> Matrix:
        """Return the best response of every agent in the group; see ``SummaryContract.best_response``."""
        reply = view.targets.copy()
        reply[self._rows.own] = self._contract.demand(view)
        return reply

    def outcomes(self, messages: Matrix, view: SummaryView) -> tuple[Matrix, Matrix, Vector]:
        """Return the allocation, price and tax of each agent in the group; see
        ``SummaryContract.outcome``.
        """
        contract, demand = self._contract, messages[self._rows.own]
        allocation, price = contract.allocation(demand, view), contract.price(view)
        squares = self._rows.relay_penalties(messages, view.targets, contract.penalty) + contract.anchor(
            demand, view
        )
        return allocation, price, (price * (allocation - contract.share)).sum(axis=-1) + squares
