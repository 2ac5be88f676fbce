"""A vectorised implementation of the protocol ``voting``, used when all voters run in one process.

Messages, measurements and results are bit-identical to those of ``voting``. Sums of integers do not depend
on their order, so the sum of a subtree is computed only if an observer reads the message that carries it.
"""

from __future__ import annotations

import json
from functools import partial
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.apex._protocol.batch_certificates import certify_voters
from vicinal.mechanisms.apex._protocol.bidding import BIDDING_RULES
from vicinal.mechanisms.apex._protocol.fixed_point import (
    UNIT,
    extend_running_hash,
    start_running_hash,
)
from vicinal.mechanisms.apex._protocol.pipelined_aggregation import BiddingTimetable, WaveTotals
from vicinal.mechanisms.apex._protocol.schema import typed_input, typed_rules
from vicinal.mechanisms.apex._protocol.token_scaling import rescale_token_amounts, uses_current_revision
from vicinal.mechanisms.apex._protocol.voter_arrays import VoterArrays, sum_columns_exactly
from vicinal.mechanisms.apex._protocol.voting import (
    candidate_utilities,
    derive_voting_parameters,
    include_excluded,
    initial_measurements,
    make_result_builder,
    voting,
)
from vicinal.node.consensus.spanning_tree import tree_sum
from vicinal.node.protocol import Say
from vicinal.node.protocol.block import BlockMessages, MemberMessages, has_only_rules, step_protocols_in_turn

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.mechanisms.apex._protocol.agent import ApexResult
    from vicinal.node.consensus.spanning_tree import ConvergecastResult
    from vicinal.node.protocol import AgentConfig, AgentId
    from vicinal.node.protocol.block import Block, MeasureAgents
    from vicinal.node.protocol.numbers import Vector

_IMPLEMENTED_RULES = """
    rounds budget cap rule draw revision lag start eta beta max_gain stopping.tolerance stopping.max_rounds
"""


def fits(part: AgentConfig) -> bool:
    """Return whether the vectorised implementation supports this voter and these rules."""
    known = typed_rules(part.rules)["rule"] in BIDDING_RULES and has_only_rules(
        part.rules, _IMPLEMENTED_RULES
    )
    return known and bool(part.in_neighbours)


def longest(part: AgentConfig, agents: int) -> None:
    """Return None to declare that the size of a message has no known bound. A process that hosts only some
    of the voters then runs each voter separately, instead of using the vectorised implementation.
    """


def block(parts: Mapping[AgentId, AgentConfig]) -> Block:
    """Run a vote for all voters in ``parts`` with the vectorised implementation. That requires the voters
    to form a connected network with no neighbours outside ``parts``. Otherwise, run each voter's protocol
    separately.
    """
    hears = {i: parts[i].in_neighbours for i in sorted(parts)}
    trees = yield from step_protocols_in_turn({i: tree_sum(i, ()) for i in hears}, hears)
    if any(trees[i].agents != len(parts) or not all(j in parts for j in near) for i, near in hears.items()):
        protocols = {i: voting(parts[i], (trees[i].pack(), None, None)) for i in hears}
        return (yield from step_protocols_in_turn(protocols, hears, validate=True))
    return (yield from _VectorisedVote(parts, {i: trees[i] for i in hears}).run())


class _VectorisedVote:
    """The vectorised bidding of all voters. It takes the same message rounds as running the function
    ``pipelined_aggregation`` for each voter separately.
    """

    def __init__(
        self, parts: Mapping[AgentId, AgentConfig], trees: Mapping[AgentId, ConvergecastResult]
    ) -> None:
        self._index, self._trees = {i: k for k, i in enumerate(trees)}, list(trees.values())
        self._rules = rules = typed_rules(next(iter(parts.values())).rules)
        self._terms, self._beta = terms, beta = derive_voting_parameters(rules, len(parts))
        rows = [candidate_utilities(typed_input(parts[i].private)) for i in trees]
        self._excluded = typed_input(next(iter(parts.values())).private).get("excluded", ())
        self._voters = VoterArrays(rows, rules["rule"], terms, beta)
        self._schedule = BiddingTimetable(terms.rounds, terms.lag, self._trees[0].depth, terms.warm_up_rounds)
        self._mark = start_running_hash(json.dumps(rescale_token_amounts(rules), sort_keys=True))
        self._levels: list[list[AgentId]] = [[] for _ in range(self._schedule.depth + 1)]
        for i, tree in trees.items():
            self._levels[tree.hops].append(i)

    def run(self) -> Block:
        """Yield the voters' messages for every message round, and return each voter's result."""
        schedule, voters, unit, depth = self._schedule, self._voters, self._terms.unit, self._schedule.depth
        facts = initial_measurements(self._trees[0], unit * self._beta)
        count = len(self._index)
        for step in range(schedule.total_steps):
            measured = None if step else {name: np.full(count, x) for name, x in facts.items()}
            if (t := schedule.round_started_before(step, 2 * depth)) is not None:
                self._mark = extend_running_hash(self._mark, t, voters.totals[t])
                chances = include_excluded(voters.charge_voters(t), self._excluded)
                measured = {f"chance.{k}": np.full(count, x) for k, x in enumerate(chances)}
                measured |= {"bid": unit * voters.bids[t] / UNIT, "charge": unit * voters.charges[t]}
            if schedule.round_started_before(step, 0) is not None:
                voters.compute_bids()
            senders: list[AgentId] = []
            for hops in range(1, depth + 1):
                if schedule.round_started_before(step, depth - hops) is not None:
                    senders += self._levels[hops]
            says = MemberMessages(self._index, partial(self._build_message, step, measured))
            measure: MeasureAgents = dict if measured is None else measured.copy
            # In the first message round (step 0), pass no separate measurements. The progress display reads
            # that round's constants from the messages instead.
            yield BlockMessages("apex", says, senders, _measure=measure if step else None)
        return self._build_results()

    def _build_message(self, step: int, measured: Mapping[str, Vector] | None, k: int) -> Say:
        tree, voters, to = self._trees[k], self._voters, {}
        up, down = (
            self._schedule.round_started_before(step, tree.depth + hops) for hops in (-tree.hops, tree.hops)
        )
        if up is not None and tree.parent is not None:
            subtree = [k]
            for member in subtree:
                subtree.extend(self._index[j] for j in self._trees[member].children)
            to[tree.parent] = tuple((voters.rows[:, subtree] @ voters.bids[up, subtree]).tolist())
        record = None if measured is None else {name: column.item(k) for name, column in measured.items()}
        return Say(
            (None if down is None else voters.totals[down], self._mark, None), to, "apex", record=record
        )

    def _build_results(self) -> dict[AgentId, ApexResult]:
        voters, terms, beta = self._voters, self._terms, self._beta
        summed = WaveTotals(voters.totals, self._mark, None)
        build = make_result_builder(self._rules, self._trees[0], summed, self._excluded)
        realised, spent = (
            sum_columns_exactly(voters.utilities).tolist(),
            sum_columns_exactly(voters.charges).tolist(),
        )
        totals, bids, rows = (np.array(x, float) for x in (voters.totals, voters.bids.T, voters.rows.T))
        certificates = certify_voters(
            totals, bids, rows, rows, realised, terms, beta, revised=uses_current_revision(self._rules)
        )
        results = map(build, voters.bids.T.tolist(), realised, spent, certificates)
        return dict(zip(self._index, results, strict=True))
