"""The weight of the regulariser in each round (R_t in Algorithm 1 of the APEX paper)."""

import math
from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.apex._protocol.agent import count_bidding_rounds
from vicinal.mechanisms.apex._protocol.token_scaling import rescale_token_amounts

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._protocol.schema import ApexRules
    from vicinal.node.protocol.numbers import Vector

# The measurement that holds a round's weight, in tokens. It is recorded only if the weight changes.
ROUND_BETA = "round_beta"


@dataclass(frozen=True, slots=True)
class BetaSchedule:
    """A weight that goes from ``first`` to ``last`` by the same factor in each of the ``rounds``."""

    first: float
    last: float
    rounds: int

    @classmethod
    def from_rules(cls, rules: ApexRules, first: float) -> BetaSchedule:
        """Return the schedule of a run. All weights are in the unit of ``tokens_per_unit``."""
        return cls(first, rescale_token_amounts(rules).get("final_beta", first), count_bidding_rounds(rules))

    @property
    def changes(self) -> bool:
        """Whether the weight depends on the round."""
        return self.last != self.first

    def at(self, round_: int) -> float:
        """Return the weight in a round, counted from 0."""
        if not self.changes:
            return self.first
        return self.first * math.pow(self.last / self.first, round_ / max(self.rounds - 1, 1))

    def over(self, rounds: Iterable[int]) -> float | Vector:
        """Return the weight of each of these rounds, or one number if it does not change."""
        return np.array([self.at(t) for t in rounds]) if self.changes else self.first

    def measurements(self, round_: int, unit: float) -> dict[str, float]:
        """Return what an agent records about the weight in a round. ``unit`` converts it to tokens."""
        return {ROUND_BETA: unit * self.at(round_)} if self.changes else {}
