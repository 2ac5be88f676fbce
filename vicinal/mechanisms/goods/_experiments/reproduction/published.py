"""Reference values: Table 1 of the thesis and its claims about Figures 12 to 15.

The thesis prints no round counts. The medians here were computed for the same instances by an independent
array program, and ``tests/mechanisms/goods/reference`` recomputes them.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal.mechanisms.goods._experiments.reproduction.cases import (
        DynamicsName,
        GraphName,
        MechanismName,
    )


@dataclass(frozen=True, slots=True)
class PublishedNumber:
    """A number as printed in the thesis, with the format specification that matches its digits."""

    text: str
    format: str

    def matches_when_rounded(self, value: float) -> bool:
        """Return whether a value rounds to the printed number."""
        return format(value, self.format) == self.text


# Table 1 of the thesis: the pair (1 - xi, delta) of damping and price scale, for each mechanism and graph.
TABLE_ONE: dict[tuple[MechanismName, GraphName], tuple[PublishedNumber, PublishedNumber]] = {
    ("private-goods", "tree"): (PublishedNumber("1.831e-04", ".3e"), PublishedNumber("1005.6", ".1f")),
    ("public-goods", "tree"): (PublishedNumber("2.515e-04", ".3e"), PublishedNumber("0.9505", ".4f")),
    ("private-goods", "er"): (PublishedNumber("7.324e-04", ".3e"), PublishedNumber("932.3", ".1f")),
    ("public-goods", "er"): (PublishedNumber("1e-03", ".0e"), PublishedNumber("0.8744", ".4f")),
}

# The thesis states roughly how close to the equilibrium the messages are when a run reaches its tolerance.
# These are the stated relative distances (see ``final_relative_distance``), as exponents of ten.
RELATIVE_DISTANCE_EXPONENTS: dict[MechanismName, int] = {"private-goods": -9, "public-goods": -8}

# The median number of rounds that a run needs to reach its tolerance, over the seeds 0 to 4.
MEDIAN_ROUNDS: dict[tuple[MechanismName, GraphName, DynamicsName], int] = {
    ("private-goods", "tree", "cournot"): 10269,
    ("private-goods", "tree", "exponential"): 15409,
    ("private-goods", "tree", "k10"): 56481,
    ("private-goods", "er", "cournot"): 3650,
    ("private-goods", "er", "exponential"): 5481,
    ("private-goods", "er", "k10"): 20080,
    ("public-goods", "tree", "cournot"): 150,
    ("public-goods", "tree", "exponential"): 230,
    ("public-goods", "tree", "k10"): 825,
    ("public-goods", "er", "cournot"): 54,
    ("public-goods", "er", "exponential"): 87,
    ("public-goods", "er", "k10"): 298,
}

# With a tuned price scale, a run may take at most this fraction of the rounds that it takes with the price
# scale from the thesis' convergence proof.
MAX_TUNED_ROUND_RATIO = 1.0 / 7.0

# The tail of a curve counts as straight if a linear fit to log10 of the distance has at least this R^2.
MIN_STRAIGHT_R_SQUARED = 0.99
