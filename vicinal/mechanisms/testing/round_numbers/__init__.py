"""Small seeded test problems with simple numbers and known answers, for every built-in mechanism.

The answers come from bisection and closed forms. Nothing here imports a mechanism, its judge or its planner.
"""

from typing import TYPE_CHECKING

from vicinal.mechanisms.testing.round_numbers import _decisions, _dispatch, _goods, _links, _markets
from vicinal.mechanisms.testing.round_numbers._sampler import SHAPES, CaseSampler

if TYPE_CHECKING:
    from vicinal.mechanisms.testing.unit_invariance import Case

__all__ = ["SHAPES", "round_number_case"]

_CASE_BUILDERS = {
    **dict.fromkeys(("private-goods", "summary"), _goods.build_private_good_case),
    "public-goods": _goods.build_public_good_case,
    **dict.fromkeys(("fair", "fair-bayesian", "clarke", "peak-price"), _goods.build_two_type_case),
    **dict.fromkeys(("unicast", "multicast", "linear"), _links.build_priced_links_case),
    "clearing": _dispatch.build_dispatch_case,
    **dict.fromkeys(("trading-post", "maxmin"), _links.build_bandwidth_case),
    **dict.fromkeys(
        ("proportional", "proportional-gossip", "proportional-network"), _markets.build_market_case
    ),
    "apex-voting": _decisions.build_voting_case,
    **dict.fromkeys(("apex-allocation", "apex-matching"), _decisions.build_assignment_case),
    "dynamic-game": _decisions.build_dynamic_game_case,
    "consensus": _decisions.build_averaging_case,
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
    if mechanism not in _CASE_BUILDERS:
        raise ValueError(f"no cases for mechanism {mechanism!r}; expected one of {', '.join(_CASE_BUILDERS)}")
    if shape not in SHAPES:
        raise ValueError(f"unknown shape {shape!r}; expected one of {', '.join(SHAPES)}")
    return _CASE_BUILDERS[mechanism](CaseSampler(mechanism, shape, seed))
