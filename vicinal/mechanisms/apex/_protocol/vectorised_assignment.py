"""A vectorised implementation of the protocol ``placing``, used when all agents run in one process.

Messages, measurements and results are bit-identical to those of ``placing``. Each agent keeps its own bidding
rule and token budget, and all share one history of the rounds.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.apex._protocol.assignment_bidders import BiddingHistory
from vicinal.mechanisms.apex._protocol.assignment_protocol import AssignmentSteps, placing
from vicinal.mechanisms.apex._protocol.bidding import BIDDING_RULES
from vicinal.mechanisms.apex._protocol.fixed_point import UNIT
from vicinal.mechanisms.apex._protocol.vectorised_rounds import VectorisedRounds, holds_whole_network
from vicinal.node.consensus.spanning_tree import tree_sum
from vicinal.node.protocol.block import has_only_rules, step_protocols_in_turn

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._protocol.agent import ApexResult
    from vicinal.mechanisms.apex._protocol.assignment_protocol import Exchanged
    from vicinal.mechanisms.apex._protocol.fixed_point import FixedPointRow
    from vicinal.mechanisms.apex._protocol.pipelined_aggregation import WaveTotals
    from vicinal.node.consensus.spanning_tree import ConvergecastResult
    from vicinal.node.protocol import AgentConfig, AgentId
    from vicinal.node.protocol.block import Block
    from vicinal.node.protocol.numbers import Vector

_IMPLEMENTED_RULES = """
    rounds budget cap rule draw revision lag start eta max_gain stopping.tolerance stopping.max_rounds
    agent_order
"""


def fits(config: AgentConfig) -> bool:
    """Return whether the vectorised implementation supports this agent's rules."""
    is_supported = has_only_rules(config.rules, _IMPLEMENTED_RULES) and config.rules["rule"] in BIDDING_RULES
    return is_supported and bool(config.in_neighbours)


def longest(config: AgentConfig, agents: int) -> None:
    """Return None, so that a process that hosts only some of the agents runs each one separately."""


def block(configs: Mapping[AgentId, AgentConfig]) -> Block:
    """Run an allocation or matching for all agents in ``configs``. They are stepped together if they form the
    whole network and agree on its public data, and one by one otherwise.
    """
    in_neighbours = {i: configs[i].in_neighbours for i in sorted(configs)}
    trees = yield from step_protocols_in_turn({i: tree_sum(i, ()) for i in in_neighbours}, in_neighbours)
    steps = {i: AssignmentSteps(configs[i]) for i in in_neighbours}
    exchanged = yield from step_protocols_in_turn(
        {i: steps[i].set_up(trees[i]) for i in in_neighbours}, in_neighbours
    )
    if (
        not holds_whole_network(configs, trees)
        or len({(running_hash, alarm) for _, running_hash, alarm in exchanged.values()}) > 1
    ):
        protocols = {i: placing(configs[i], (trees[i].pack(), exchanged[i], None)) for i in in_neighbours}
        return (yield from step_protocols_in_turn(protocols, in_neighbours, validate=True))
    return (
        yield from _VectorisedAssignment(
            steps, {i: trees[i] for i in in_neighbours}, exchanged[min(in_neighbours)]
        ).run()
    )


class _VectorisedAssignment(VectorisedRounds):
    def __init__(
        self,
        steps: Mapping[AgentId, AssignmentSteps],
        trees: Mapping[AgentId, ConvergecastResult],
        exchanged: Exchanged,
    ) -> None:
        self._steps, self._exchanged = list(steps.values()), exchanged
        bidders = [agent_steps.create_bidder(exchanged[0]) for agent_steps in self._steps]
        first, tree = self._steps[0], next(iter(trees.values()))
        self._history = BiddingHistory.of_all_agents(first.market, first.kept)
        for bidder in bidders:
            bidder.history = self._history
        self._token_budgets = [bidder.purse for bidder in bidders]
        constants = {"N": float(tree.agents), "diameter": float(tree.diameter)}
        super().__init__(trees, first.terms, exchanged[1], constants)

    def _start_round(self) -> FixedPointRow:
        return tuple([token_budget.next_bid() for token_budget in self._token_budgets])

    def _settle_round(self, t: int) -> dict[str, Vector]:
        bids, unit = self._totals[t], self._parameters.unit
        charges, utilities = self._history.add_round(bids)
        for token_budget, charge, utility in zip(
            self._token_budgets, charges, utilities.tolist(), strict=True
        ):
            token_budget.record_charge(charge, utility)
        return {"utility": utilities, "bid": unit * np.array(bids) / UNIT, "charge": unit * np.array(charges)}

    def _aggregate_subtree(self, t: int, members: list[int]) -> FixedPointRow:
        return tuple(number for k in members for number in (k, self._totals[t][k]))

    def _build_results(self, wave_totals: WaveTotals) -> list[ApexResult]:
        pairs = zip(self._steps, self._trees, strict=True)
        return [steps.build_result(tree, self._exchanged, wave_totals) for steps, tree in pairs]
