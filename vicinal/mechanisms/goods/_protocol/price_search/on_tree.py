"""The price search on a spanning tree that the agents already have. It sends nothing but sums, and gives all
agents the same prices, bit for bit.
"""

from collections.abc import Generator
from functools import partial
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.game.outcome import AllocationResult
from vicinal.mechanisms.goods._protocol.price_search.bracket import RootSearch, evaluate_candidates
from vicinal.mechanisms.goods._protocol.price_search.participant import NO_NORM_LABEL, equal_share
from vicinal.mechanisms.goods._protocol.scales import ProblemScales, share_bounds
from vicinal.node.consensus._tree_aggregation import TreeAggregation, aggregate_over_tree

if TYPE_CHECKING:
    from vicinal.mechanisms.game._schema import GoodsRules
    from vicinal.node.consensus.spanning_tree import ConvergecastResult
    from vicinal.node.protocol import Heard, Say
    from vicinal.node.protocol.numbers import Matrix, Vector
    from vicinal.node.utilities import Utility

# A term of a masked sum must be below this.
_LARGEST_TERM = 2.0**107


def search_price_on_tree(
    tree: ConvergecastResult,
    rules: GoodsRules,
    utility: Utility,
    unit: Vector,
    first_candidates: Matrix | None = None,
) -> Generator[Say, Heard, AllocationResult]:
    """Find this agent's allocation, price and tax. All agents return in the same round.

    Args:
        unit: the typical size of each price, or of each level of a public good. It must be positive, and the
            same at all agents.
        first_candidates: replaces the first batch of ``RootSearch.candidates``. One row must be 0.
    Raises:
        FloatingPointError: at all agents, if a number is too large for a sum.
    """
    public = "features" in rules
    share = equal_share(rules, tree.agents)
    respond = utility.gradient if public else utility.demand
    if rules.get("unscaled_level"):
        respond = partial(_find_summable_slope, utility)
    sum_rounds = 2 * tree.depth
    max_rounds = rules["stopping"].get("max_rounds", np.inf)
    search, rounds = RootSearch(rules, ProblemScales(unit, unit, unit, "the agents have a tree")), 0
    while not search.done and rounds + sum_rounds <= max_rounds:
        candidates = search.candidates() if rounds or first_candidates is None else first_candidates
        replies = evaluate_candidates(utility, respond, candidates)
        (total,), _ = yield from aggregate_over_tree(tree, TreeAggregation([replies]))
        search.narrow(candidates, total, replies)
        rounds += sum_rounds
    amount, price = share, np.zeros_like(share)
    if rounds:
        root, response = search.estimate()
        amount, price = (root, response) if public else (np.clip(response, *share_bounds(utility)), root)
    stalled = search.stalled if search.done else None
    return AllocationResult(
        allocation=tuple(amount.tolist()),
        price=tuple(price.tolist()),
        tax=float((price * (amount - share)).sum()) + 0.0,
        agents=tree.agents,
        diameter=tree.diameter,
        parameters={},
        bound=1.0,
        norm=NO_NORM_LABEL,
        guaranteed=True,
        play_rounds=rounds,
        residual=0.0 if search.done else search.allocation_uncertainty(),
        satisfied=search.done and stalled is None,
        stalled=stalled,
    )


def _find_summable_slope(utility: Utility, level: Vector) -> Vector:
    """Return a function's slope. Far from the best level, it may be so steep that it counts as infinite."""
    slope = utility.gradient(level)
    return np.where(np.abs(slope) < _LARGEST_TERM, slope, np.copysign(np.inf, slope))
