"""A fully vectorised version of the summary mechanism, for runs in which all agents are computed together.
Even the set-up phase (building the spanning tree and choosing the weights) works on arrays.

This covers the default variant, "anchored", with separable quadratic utilities. Rounds, records and results
are bit-identical to those of the per-agent protocol ``run_summary_agent``.

In the summary mechanism, an agent sends its own demand, and a *summary* of the others' demands: their sum
*behind* each of its edges in the tree, which means over all agents that it reaches through that edge.
A utility is *separable* if it is a sum of one term for each good. Its *curvature* is the negative of its
second derivative, and lies between the bounds ``low`` and ``high``. An agent's *weight* for a good is the
middle of its bounds, as a fraction of the sum over all agents. A *contract* is a rule for allocation and tax,
and *play* is the phase in which agents repeat their best responses. A ``Block`` is a generator that computes
the rounds of many agents at once.
"""

import math
from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.game._schema import goods_rules
from vicinal.mechanisms.game._stalls import mark_if_stalled, sufficient_rounds
from vicinal.mechanisms.game.outcome import build_allocation_result, count_goods
from vicinal.mechanisms.game.vectorised import VectorisedPlaySetup, play_vectorised
from vicinal.mechanisms.goods._protocol.scales import ProblemScales, compute_scales_centrally
from vicinal.mechanisms.summary._protocol.agent import (
    build_convergence_test,
    contract_class_and_share,
    initial_telemetry,
    shared_result_fields,
)
from vicinal.mechanisms.summary._protocol.stacked_messages import SummaryContractBatch, WholeTreeMessageIndex
from vicinal.mechanisms.summary._protocol.weights import compute_shared_parameters, stacked_curvature_bounds
from vicinal.node.consensus._vectorised.stopping_rules import VectorisedTreeCounters
from vicinal.node.consensus._vectorised.tree_election import VectorisedSpanningTree, elect_spanning_tree
from vicinal.node.consensus.spanning_tree import MAX_INPUT_MAGNITUDE
from vicinal.node.protocol import Say
from vicinal.node.protocol.block import BlockMessages
from vicinal.node.protocol.segments import IncomingEdges
from vicinal.node.utilities.batch import UtilityBatch, join_quadratics

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, AgentId
    from vicinal.node.protocol.block import Block
    from vicinal.node.protocol.numbers import Matrix, Vector


def start_whole_network(configs: Mapping[AgentId, AgentConfig]) -> Block | None:
    """Return one vectorised protocol that runs all agents, or None if each agent must run the set-up phase
    separately. ``configs`` must be in ascending order of agent id.

    Invalid input also gives None, because the per-agent set-up names the agent in its error.
    """
    rules = goods_rules(next(iter(configs.values())).rules)
    private_inputs = [config.private for config in configs.values()]
    if rules["variant"] != "anchored" or rules["stopping"]["rule"] != "counters":
        return None
    if not all(
        config.in_neighbours and config.in_neighbours == config.out_neighbours for config in configs.values()
    ):
        return None
    joined = join_quadratics(private_inputs)
    if joined is None or joined.goods != len(configs) * count_goods(rules):
        return None
    edges = IncomingEdges({i: config.in_neighbours for i, config in configs.items()})
    scales = compute_scales_centrally(rules, private_inputs) if "solver" in rules else None
    if edges.outside or (scales and scales.search):
        return None
    try:
        low, high = stacked_curvature_bounds(joined, len(configs), rules)
    except ValueError:
        return None
    if (
        high.max() > MAX_INPUT_MAGNITUDE
        # The tree is not elected yet, but its diameter does not affect the guarantee.
        or not compute_shared_parameters(
            low, high, separable=True, rules=rules, public="features" in rules, diameter=2
        ).guaranteed
    ):
        return None
    utilities = UtilityBatch._from_joined_quadratics(joined, len(configs))
    return _run_whole_network(configs, edges, utilities, curvatures=(low, high), scales=scales)


def _run_whole_network(
    configs: Mapping[AgentId, AgentConfig],
    edges: IncomingEdges,
    utilities: UtilityBatch,
    curvatures: tuple[Matrix, Matrix],
    scales: ProblemScales | None,
) -> Block:
    """Elect the tree, compute the weights, and play until the agents stop. Return each agent's result.

    Args:
        configs: each agent's configuration, in ascending order of id.
        edges: the edges of the graph.
        utilities: the agents' utilities, in the same order.
        curvatures: the bounds ``low`` and ``high``, each with the shape (agents, goods).
        scales: the problem's typical amounts and prices, or None if the agents need not agree on them.
    """
    rules = goods_rules(next(iter(configs.values())).rules)
    agents = len(configs)
    low, high = curvatures
    rules = scales.fill_stopping_scale(rules) if scales else rules
    tree = yield from elect_spanning_tree(edges)
    # The per-agent protocol exchanges message layouts in this round. Here the layouts are derived from the
    # tree, so the round's messages are empty.
    yield BlockMessages(kind="roles", says=dict.fromkeys(configs, Say((), kind="roles")), _measure=dict)

    by_good = [_anchored_weights(tree, low[:, k], high[:, k]) for k in range(count_goods(rules))]
    weight, others, behind = map(np.column_stack, zip(*by_good, strict=True))
    parameters = compute_shared_parameters(
        low, high, separable=True, rules=rules, public="features" in rules, diameter=tree.diameter
    )
    contract_class, share = contract_class_and_share(rules, agents)
    contracts = contract_class.of_many(utilities, replace(parameters, weight=weight, rest=others), share)
    if scales:
        contracts.penalty = scales.penalty
    convergence_test = build_convergence_test(parameters, rules, agents)
    limit = sufficient_rounds(rules, parameters.bound(tree.diameter), tree.diameter)
    play_setup = VectorisedPlaySetup(
        members=tuple(configs),
        kind="play+tree-counters",
        rest=convergence_test,
        facts=initial_telemetry(parameters, agents, tree.diameter, convergence_test),
        measured=frozenset(i for i, config in configs.items() if config.record_every),
        max_rounds=limit or rules["stopping"].get("max_rounds"),
    )
    index = WholeTreeMessageIndex(tree, demand_weights=weight, subtree_weights=behind)
    batch = SummaryContractBatch(index, contracts)
    play_results = yield from play_vectorised(play_setup, batch, VectorisedTreeCounters._from_tree(tree))
    shared = shared_result_fields(parameters, agents, tree.diameter)
    return {i: build_allocation_result(mark_if_stalled(play_results.pop(i), limit), shared) for i in configs}


def _anchored_weights(
    tree: VectorisedSpanningTree, low: Vector, high: Vector
) -> tuple[Vector, Vector, Vector]:
    """Compute the agents' weights for one good from their curvature bounds, as the "anchored" variant does
    (see ``variants.choose_anchored_parameters``).

    Returns:
        Each agent's weight, the total weight of the other agents, and the total weight behind each edge.
    """
    total, lows = 0.5 * (math.fsum(low.tolist()) + math.fsum(high.tolist())), tree.sum_beyond_edges(low)
    behind = 0.5 * (lows + (lows if np.array_equal(low, high) else tree.sum_beyond_edges(high)))
    return 0.5 * (low + high) / total, tree.sum(behind) / total, behind / total
