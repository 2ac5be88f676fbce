"""A fully vectorised version of the summary mechanism, for runs in which all agents are computed together.
Even the set-up phase (building the spanning tree and choosing the weights) works on arrays.

This covers the default variant, "anchored", with separable quadratic utilities. Rounds, records and results
are bit-identical to those of the per-agent protocol ``scalable``.
"""

from __future__ import annotations

import math
from dataclasses import replace
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.game._schema import goods_rules
from vicinal.mechanisms.game._stalls import mark_stalled, sufficient_rounds
from vicinal.mechanisms.game.block import BlockSetup, play_together
from vicinal.mechanisms.game.outcome import goods_of
from vicinal.mechanisms.goods._scales import Scales, foresee
from vicinal.mechanisms.summary.agent import _facts, _result, _shared_fields, contract_of, rest_of
from vicinal.mechanisms.summary.rows import _Summaries, _TreeRows
from vicinal.mechanisms.summary.weights import _joined_bounds, _shared_terms
from vicinal.node.consensus._tree_block import Tree, elect_tree
from vicinal.node.consensus.counter_arrays import TreeCounters
from vicinal.node.consensus.spanning_tree import LARGEST
from vicinal.node.protocol import Say
from vicinal.node.protocol.block import BlockMessages
from vicinal.node.protocol.segments import Edges
from vicinal.node.utilities.many import UtilityBatch, _join_quadratics

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.node.protocol import AgentConfig, AgentId
    from vicinal.node.protocol.block import Block
    from vicinal.node.protocol.numbers import Matrix, Vector


def start_whole_network(parts: Mapping[AgentId, AgentConfig]) -> Block | None:
    """Return one vectorised protocol that runs all agents, or None if each agent must run the set-up phase
    separately. ``parts`` must be in ascending order of agent id.

    Invalid input also gives None, because the per-agent set-up names the agent in its error.
    """
    rules, own = goods_rules(next(iter(parts.values())).rules), [part.private for part in parts.values()]
    if rules["variant"] != "anchored" or rules["stopping"]["rule"] != "counters":
        return None
    if not all(part.hears and part.hears == part.heard_by for part in parts.values()):
        return None
    joined = _join_quadratics(own)
    if joined is None or joined.goods != len(parts) * goods_of(rules):
        return None
    edges = Edges({i: part.hears for i, part in parts.items()})
    scales = foresee(rules, own) if "solver" in rules else None
    if edges.outside or (scales and scales.search):
        return None
    try:
        low, high = _joined_bounds(joined, len(parts), rules)
    except ValueError:
        return None
    if high.max() > LARGEST or not _shared_terms(low, high, True, rules, "features" in rules, 2).guaranteed:
        return None
    return _play(parts, edges, UtilityBatch._from_joined_quadratics(joined, len(parts)), (low, high), scales)


def _play(
    parts: Mapping[AgentId, AgentConfig],
    edges: Edges,
    utilities: UtilityBatch,
    curvatures: tuple[Matrix, Matrix],
    scales: Scales | None,
) -> Block:
    rules, agents, (low, high) = goods_rules(next(iter(parts.values())).rules), len(parts), curvatures
    rules = scales.fill_stopping_scale(rules) if scales else rules
    tree = yield from elect_tree(edges)
    # The per-agent protocol exchanges message layouts in this round. Here the layouts are derived from the
    # tree, so the round's messages are empty.
    yield BlockMessages("roles", dict.fromkeys(parts, Say((), kind="roles")), _measure=dict)

    by_good = [_weigh(tree, low[:, k], high[:, k]) for k in range(goods_of(rules))]
    weight, others, behind = map(np.column_stack, zip(*by_good, strict=True))
    agreed = _shared_terms(low, high, True, rules, "features" in rules, tree.diameter)
    kind, share = contract_of(rules, agents)
    contracts = kind.of_many(utilities, replace(agreed, weight=weight, rest=others), share)
    if scales:
        contracts.penalty = scales.penalty
    rest = rest_of(agreed, rules, agents)
    limit = sufficient_rounds(rules, agreed.bound(tree.diameter), tree.diameter)
    setting = BlockSetup(
        tuple(parts),
        "play+tree-counters",
        rest,
        _facts(agreed, agents, tree.diameter, rest),
        measured=frozenset(i for i, part in parts.items() if part.record_every),
        max_rounds=limit or rules["stopping"].get("max_rounds"),
    )
    crowd = _Summaries(_TreeRows(tree, weight, behind), contracts)
    played = yield from play_together(setting, crowd, TreeCounters._from_tree(tree))
    shared = _shared_fields(agreed, agents, tree.diameter)
    return {i: _result(mark_stalled(played.pop(i), limit), shared) for i in parts}


def _weigh(tree: Tree, low: Vector, high: Vector) -> tuple[Vector, Vector, Vector]:
    """Compute the agents' weights for one good from their curvature bounds, as the "anchored" variant does
    (see ``variants.anchored``).

    Returns:
        Each agent's weight, the total weight of the other agents, and the total weight behind each edge.
    """
    total, lows = 0.5 * (math.fsum(low.tolist()) + math.fsum(high.tolist())), tree.sum_beyond_edges(low)
    behind = 0.5 * (lows + (lows if np.array_equal(low, high) else tree.sum_beyond_edges(high)))
    return 0.5 * (low + high) / total, tree.sum(behind) / total, behind / total
