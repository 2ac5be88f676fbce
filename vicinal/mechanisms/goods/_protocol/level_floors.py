"""The floor below which the level of a public good cannot fall."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import numpy as np

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Vector


def read_level_floors(rules: Mapping[str, Any]) -> Vector:
    """Return the floor of each feature, which is minus infinity if there is none.

    Unless the rules state one, functions have the floor 0, and other utilities have none.
    """
    floor = rules.get("level_floor", 0.0 if rules.get("unscaled_level") else None)
    return np.full(rules["features"], -np.inf if floor is None else floor, dtype=np.float64)


def has_level_floor(rules: Mapping[str, Any]) -> bool:
    """Return whether the good is public, and its level has a floor."""
    return "features" in rules and bool(np.isfinite(read_level_floors(rules)).any())


def find_level_origins(rules: Mapping[str, Any]) -> Vector:
    """Return the levels from which a search sets out. A search for one feature at a time begins as near to 0
    as it can, so that a floor far below the best level costs no digits.
    """
    floors = read_level_floors(rules)
    return floors if rules.get("joint_prices") and has_level_floor(rules) else np.maximum(floors, 0.0)
