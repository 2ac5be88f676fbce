"""The price search on masked sums.

It sends no maxima and no final message, because both show an agent's data to its neighbours. Each agent
computes its equilibrium tax itself.
"""

from collections.abc import Generator
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.goods._protocol.level_scales import LEVELS
from vicinal.mechanisms.goods._protocol.price_search.on_tree import search_price_on_tree
from vicinal.mechanisms.goods._protocol.price_search.participant import equal_share
from vicinal.mechanisms.goods._protocol.scales import share_bounds
from vicinal.node.consensus._tree_aggregation import TreeAggregation, aggregate_over_tree

if TYPE_CHECKING:
    from vicinal.mechanisms.game._schema import GoodsRules
    from vicinal.mechanisms.game.outcome import AllocationResult
    from vicinal.node.consensus._tree_aggregation import MaskedTree
    from vicinal.node.protocol import Heard, Say
    from vicinal.node.protocol.numbers import Vector
    from vicinal.node.utilities import Utility


def search_price_masked(
    tree: MaskedTree, rules: GoodsRules, utility: Utility
) -> Generator[Say, Heard, AllocationResult]:
    """Find this agent's allocation, price and tax. All agents return in the same round.

    Raises:
        FloatingPointError: at all agents, if a number is too large for a masked sum.
    """
    share = equal_share(rules, tree.agents)
    (total,), _ = yield from aggregate_over_tree(
        tree, TreeAggregation([_typical_root(rules, utility, share)])
    )
    unit = np.where(total > 0.0, total / tree.agents, 1.0)
    return (yield from search_price_on_tree(tree, rules, utility, unit))


def _typical_root(rules: GoodsRules, utility: Utility, share: Vector) -> Vector:
    """Return this agent's guess at the size of each price, or of each level of a public good. The mean of
    the guesses sets the first candidates.
    """
    satiation = np.abs(utility.demand(np.zeros(utility.goods)))
    if "features" in rules:
        # A function that never falls, such as log x, demands the end of its range. That is no guess.
        unlimited = LEVELS[-1] if rules.get("unscaled_level") and rules.get("own_scales") else np.inf
        return np.where(satiation < unlimited, satiation, 0.0)
    if rules.get("at_most"):  # an upper limit may be far above any demand
        share = np.minimum(share, satiation)
    slopes = [utility.gradient(np.clip(amount, *share_bounds(utility))) for amount in (share, 0.0 * share)]
    return np.asarray(np.abs(slopes).max(axis=0))
