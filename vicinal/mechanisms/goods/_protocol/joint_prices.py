"""The search and the scales for utilities that are functions of several goods."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.goods._protocol.level_scales import LEVELS, mean_slopes_between
from vicinal.node.utilities._bundles.newton import DivisionSearch, LevelSearch, NewtonSearch
from vicinal.node.utilities._bundles.utility import unwrap_bundle

if TYPE_CHECKING:
    from vicinal.mechanisms.game._schema import GoodsRules
    from vicinal.node.utilities import Utility


def create_joint_search(utility: Utility, rules: GoodsRules) -> NewtonSearch:
    """Return one agent's part of the search for all prices, or for all levels of a public good."""
    bundle = unwrap_bundle(utility)
    if "features" in rules:
        return LevelSearch(bundle.values, bundle.low, bundle.high)
    return DivisionSearch(bundle.values, bundle.low, bundle.high, np.array(rules["capacities"], np.float64))


def list_bundle_magnitudes(utility: Utility, *, is_public: bool) -> tuple[float, ...]:
    """Return the size of each good's slope at a typical share. For a public good, return the rise and fall
    after each of ``LEVELS``, feature by feature, while the other features are 1.
    """
    bundle = unwrap_bundle(utility)
    if not is_public:
        return tuple(bundle.price_scale(bundle.typical).tolist())
    slopes = []
    for feature in range(bundle.goods):
        points = np.ones((len(LEVELS), bundle.goods))
        points[:, feature] = LEVELS
        slopes += mean_slopes_between(bundle.values(points))
    return tuple(max(0.0, sign * slope) for slope in slopes for sign in (1.0, -1.0))
