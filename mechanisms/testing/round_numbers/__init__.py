"""Small seeded test problems with simple numbers and known answers, for every built-in mechanism.

The answers come from bisection and closed forms. Nothing here imports a mechanism, its judge or its planner.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.mechanisms.testing.round_numbers import _decisions, _goods, _links, _markets, _schedules
from vicinal.mechanisms.testing.round_numbers._common import SHAPES, Sampler

if TYPE_CHECKING:
    from vicinal.mechanisms.testing.cases import Case

__all__ = ["SHAPES", "round_number_case"]

_BUILDERS = {
    **dict.fromkeys(("private-goods", "summary"), _goods.build_private),
    "public-goods": _goods.build_public,
    **dict.fromkeys(("fair", "fair-bayesian", "clarke", "peak-price"), _goods.build_types),
    **dict.fromkeys(("unicast", "multicast", "linear"), _links.build_network),
    "clearing": _schedules.build_dispatch,
    **dict.fromkeys(("trading-post", "maxmin"), _links.build_bandwidth),
    **dict.fromkeys(("proportional", "proportional-gossip", "proportional-network"), _markets.build_market),
    "apex-voting": _decisions.build_vote,
    **dict.fromkeys(("apex-allocation", "apex-matching"), _decisions.build_assignment),
    "dynamic-game": _decisions.build_game,
    "consensus": _decisions.build_consensus,
}


def round_number_case(mechanism: str, shape: str = "random", seed: int = 0) -> Case:
    """Return a small test problem for a built-in mechanism with default settings, and its correct answer.

    Args:
        mechanism: the name of a bundled mechanism.
        shape: one of ``SHAPES``: ``random``, ``corner``, ``ties``, ``zeros`` or ``two agents``.
        seed: selects the numbers.
    Raises:
        ValueError: for an unknown mechanism or shape.
    """
    if mechanism not in _BUILDERS:
        raise ValueError(f"no cases for mechanism {mechanism!r}; expected one of {', '.join(_BUILDERS)}")
    if shape not in SHAPES:
        raise ValueError(f"unknown shape {shape!r}; expected one of {', '.join(SHAPES)}")
    return _BUILDERS[mechanism](Sampler(mechanism, shape, seed))
