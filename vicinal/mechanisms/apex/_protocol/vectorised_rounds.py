"""The bidding rounds of all agents in one process, without the messages that would aggregate their bids.

A total does not depend on the spanning tree, so a subtree's part of it is computed only if an observer reads
the message that carries it.
"""

from abc import ABC, abstractmethod
from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.apex._protocol.fixed_point import extend_running_hash
from vicinal.mechanisms.apex._protocol.pipelined_aggregation import BiddingTimetable, WaveTotals
from vicinal.node.protocol import Say
from vicinal.node.protocol.block import BlockMessages, MemberMessages

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._protocol.agent import ApexResult
    from vicinal.mechanisms.apex._protocol.bidding import BiddingParameters
    from vicinal.mechanisms.apex._protocol.fixed_point import FixedPointRow
    from vicinal.node.consensus.spanning_tree import ConvergecastResult
    from vicinal.node.protocol import AgentConfig, AgentId
    from vicinal.node.protocol.block import Block, MeasureAgents
    from vicinal.node.protocol.numbers import Vector


def holds_whole_network(
    configs: Mapping[AgentId, AgentConfig], trees: Mapping[AgentId, ConvergecastResult]
) -> bool:
    """Return whether two or more agents form a connected network without neighbours outside ``configs``."""
    return all(
        trees[i].agents == len(configs) > 1 and all(j in configs for j in config.in_neighbours)
        for i, config in configs.items()
    )


class VectorisedRounds(ABC):
    """The bidding of all agents, in the same message rounds as ``aggregate_rounds`` takes for each.

    Args:
        trees: each agent's view of the spanning tree, by ascending id. Arrays have the same order.
        running_hash: the initial hash.
        constants: measurements to record with the first step.
    """

    def __init__(
        self,
        trees: Mapping[AgentId, ConvergecastResult],
        parameters: BiddingParameters,
        running_hash: bytes,
        constants: Mapping[str, float],
    ) -> None:
        self._index, self._trees = {i: k for k, i in enumerate(trees)}, list(trees.values())
        self._parameters = parameters
        self._running_hash = running_hash
        self._constants = constants
        self._totals: list[FixedPointRow] = []
        self._timetable = BiddingTimetable(
            parameters.rounds, parameters.lag, self._trees[0].depth, parameters.warm_up_rounds
        )

    @abstractmethod
    def _start_round(self) -> FixedPointRow:
        """Compute the bids of the next round, and return their total."""

    @abstractmethod
    def _settle_round(self, t: int) -> dict[str, Vector]:
        """Charge all agents for a round, and return their measurements."""

    @abstractmethod
    def _aggregate_subtree(self, t: int, members: list[int]) -> FixedPointRow:
        """Return the part of a round's total that comes from a subtree, whose members are in preorder."""

    @abstractmethod
    def _build_results(self, wave_totals: WaveTotals) -> list[ApexResult]:
        """Return every agent's result."""

    def run(self) -> Block:
        """Yield the agents' messages for every message round, and return each agent's result."""
        timetable = self._timetable
        depth = self._timetable.depth
        count = len(self._index)
        levels: list[list[AgentId]] = [[] for _ in range(depth + 1)]
        for i, k in self._index.items():
            levels[self._trees[k].hops].append(i)
        for step in range(timetable.total_steps):
            measurements = None if step else {name: np.full(count, x) for name, x in self._constants.items()}
            if (t := timetable.round_started_before(step, 2 * depth)) is not None:
                self._running_hash = extend_running_hash(self._running_hash, t, self._totals[t])
                measurements = self._settle_round(t)
            if timetable.round_started_before(step, 0) is not None:
                self._totals.append(self._start_round())
            senders: list[AgentId] = []
            for hops in range(1, depth + 1):
                if timetable.round_started_before(step, depth - hops) is not None:
                    senders += levels[hops]
            messages = MemberMessages(self._index, partial(self._build_message, step, measurements))
            measure: MeasureAgents = dict if measurements is None else measurements.copy
            # In the first message round (step 0), pass no separate measurements. The progress display reads
            # that round's constants from the messages instead.
            yield BlockMessages("apex", messages, senders, _measure=measure if step else None)
        results = self._build_results(WaveTotals(self._totals, self._running_hash, None))
        return dict(zip(self._index, results, strict=True))

    def _build_message(self, step: int, measurements: Mapping[str, Vector] | None, k: int) -> Say:
        tree, to = self._trees[k], {}
        up, down = (
            self._timetable.round_started_before(step, tree.depth + hops) for hops in (-tree.hops, tree.hops)
        )
        if up is not None and tree.parent is not None:
            members, waiting = [], [k]
            while waiting:
                members.append(waiting.pop())
                waiting += (self._index[j] for j in reversed(self._trees[members[-1]].children))
            to[tree.parent] = self._aggregate_subtree(up, members)
        record = (
            None if measurements is None else {name: column.item(k) for name, column in measurements.items()}
        )
        return Say(
            (None if down is None else self._totals[down], self._running_hash, None),
            to,
            "apex",
            record=record,
        )
