"""A vectorised implementation of the protocol ``voting``, used when all voters run in one process.

Messages, measurements and results are bit-identical to those of ``voting``.
"""

import json
from collections.abc import Mapping
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.apex._protocol.batch_certificates import certify_voters
from vicinal.mechanisms.apex._protocol.bidding import BIDDING_RULES
from vicinal.mechanisms.apex._protocol.fixed_point import UNIT, start_running_hash
from vicinal.mechanisms.apex._protocol.schema import typed_input, typed_rules
from vicinal.mechanisms.apex._protocol.token_scaling import rescale_token_amounts
from vicinal.mechanisms.apex._protocol.vectorised_rounds import VectorisedRounds, holds_whole_network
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
from vicinal.node.protocol.block import has_only_rules, step_protocols_in_turn

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._protocol.agent import ApexResult
    from vicinal.mechanisms.apex._protocol.fixed_point import FixedPointRow
    from vicinal.mechanisms.apex._protocol.pipelined_aggregation import WaveTotals
    from vicinal.node.consensus.spanning_tree import ConvergecastResult
    from vicinal.node.protocol import AgentConfig, AgentId
    from vicinal.node.protocol.block import Block
    from vicinal.node.protocol.numbers import Vector

_IMPLEMENTED_RULES = """
    rounds budget cap rule draw revision lag start eta beta max_gain stopping.tolerance stopping.max_rounds
"""


def fits(config: AgentConfig) -> bool:
    """Return whether the vectorised implementation supports this voter and these rules."""
    is_supported = typed_rules(config.rules)["rule"] in BIDDING_RULES and has_only_rules(
        config.rules, _IMPLEMENTED_RULES
    )
    return is_supported and bool(config.in_neighbours)


def longest(config: AgentConfig, agents: int) -> None:
    """Return None to declare that the size of a message has no known bound. A process that hosts only some
    of the voters then runs each voter separately, instead of using the vectorised implementation.
    """


def block(configs: Mapping[AgentId, AgentConfig]) -> Block:
    """Run a vote for all voters in ``configs`` with the vectorised implementation. That requires the voters
    to form a connected network with no neighbours outside ``configs``. Otherwise, run each voter's protocol
    separately.
    """
    in_neighbours = {i: configs[i].in_neighbours for i in sorted(configs)}
    trees = yield from step_protocols_in_turn({i: tree_sum(i, ()) for i in in_neighbours}, in_neighbours)
    if not holds_whole_network(configs, trees):
        protocols = {i: voting(configs[i], (trees[i].pack(), None, None)) for i in in_neighbours}
        return (yield from step_protocols_in_turn(protocols, in_neighbours, validate=True))
    return (yield from _VectorisedVote(configs, {i: trees[i] for i in in_neighbours}).run())


class _VectorisedVote(VectorisedRounds):
    def __init__(
        self, configs: Mapping[AgentId, AgentConfig], trees: Mapping[AgentId, ConvergecastResult]
    ) -> None:
        self._rules = rules = typed_rules(next(iter(configs.values())).rules)
        parameters, self._beta = derive_voting_parameters(rules, len(configs))
        rows = [candidate_utilities(typed_input(configs[i].private)) for i in trees]
        self._excluded = typed_input(next(iter(configs.values())).private).get("excluded", ())
        self._voters = VoterArrays(rows, rules["rule"], parameters, self._beta)
        running_hash = start_running_hash(json.dumps(rescale_token_amounts(rules), sort_keys=True))
        constants = initial_measurements(next(iter(trees.values())), parameters.unit * self._beta)
        super().__init__(trees, parameters, running_hash, constants)

    def _start_round(self) -> FixedPointRow:
        self._voters.compute_bids()
        return self._voters.totals[-1]

    def _settle_round(self, t: int) -> dict[str, Vector]:
        voters, unit = self._voters, self._parameters.unit
        chances = include_excluded(voters.charge_voters(t), self._excluded)
        measurements = {f"chance.{k}": np.full(len(self._trees), x) for k, x in enumerate(chances)}
        return measurements | {"bid": unit * voters.bids[t] / UNIT, "charge": unit * voters.charges[t]}

    def _aggregate_subtree(self, t: int, members: list[int]) -> FixedPointRow:
        return tuple((self._voters.rows[:, members] @ self._voters.bids[t, members]).tolist())

    def _build_results(self, wave_totals: WaveTotals) -> list[ApexResult]:
        voters = self._voters
        parameters = self._parameters
        beta = self._beta
        build = make_result_builder(self._rules, self._trees[0], wave_totals, self._excluded)
        realised = sum_columns_exactly(voters.utilities).tolist()
        spent = sum_columns_exactly(voters.charges).tolist()
        totals, bids, rows = (np.array(x, float) for x in (voters.totals, voters.bids.T, voters.rows.T))
        certificates = certify_voters(totals, bids, rows, rows, realised, parameters, beta)
        return list(map(build, voters.bids.T.tolist(), realised, spent, certificates))
