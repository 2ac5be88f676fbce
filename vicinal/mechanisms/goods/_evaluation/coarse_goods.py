"""Find the goods and features that are far off for their own size, although the run's tolerance is met."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface._judging.coarse_answers import OWN_SIZE_TOLERANCE, Tolerance, describe_coarse_answer
from vicinal.mechanisms.goods._protocol.scales import FINEST_ACCURACY

if TYPE_CHECKING:
    from vicinal.mechanisms.game._schema import GoodsRules
    from vicinal.mechanisms.goods._protocol.scales import ProblemScales
    from vicinal.node.protocol.numbers import Vector


def list_coarse_goods(
    rules: GoodsRules,
    scales: ProblemScales,
    allocation: Mapping[str, Vector],
    optimum: Mapping[str, Vector],
    accuracy: float,
    names: Sequence[str],
) -> list[str | None]:
    """Describe the goods that are far off. The run's tolerance allows an error of ``accuracy``."""
    if rules.get("joint_prices"):  # optima may tie, and the conditions hold each good to its own size
        return []
    found, best = np.array(list(allocation.values())), np.array([optimum[i] for i in allocation])
    errors, sizes = np.abs(found - best).max(axis=0), np.abs(best).max(axis=0)
    name = "the level of feature" if "features" in rules else "a share of good"
    tolerance = Tolerance(rules["stopping"]["tolerance"], accuracy, _get_stated_scale(rules))
    sentences = []
    for k in np.flatnonzero(errors > OWN_SIZE_TOLERANCE * sizes).tolist():
        cure = f"set stopping.scale = {sizes[k]:.3g}"
        if OWN_SIZE_TOLERANCE * sizes[k] < FINEST_ACCURACY * sizes.max():  # no scale gets below rounding
            cure = 'set mechanism.solver = "price-search", or choose units in which the amounts are alike'
        sentence = describe_coarse_answer(
            f"{name} {names[k] if names else k}",
            found[:, k],
            best[:, k],
            tolerance,
            cure=cure,
            rounding=FINEST_ACCURACY * scales.amount[k],
        )
        sentences.append(sentence)
    return sentences


def _get_stated_scale(rules: GoodsRules) -> float | None:
    """Return the user's ``stopping.scale``, or None. The rules of a public good may hold a default of 1."""
    scale = rules["stopping"].get("scale")
    is_default = scale == 1.0 and "features" in rules and "solver" not in rules
    return None if is_default else scale
