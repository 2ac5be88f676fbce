"""The optimum and welfare of separable quadratic utilities, computed for all agents at once.

The results are bit-identical to those of ``vicinal.mechanisms.goods._evaluation.optimum``, which handles any
utilities.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.game.outcome import count_goods
from vicinal.mechanisms.goods._evaluation.optimum import Optimum, correctly_rounded_sum
from vicinal.mechanisms.goods._protocol.level_floors import has_level_floor
from vicinal.node.utilities.batch import join_quadratics

if TYPE_CHECKING:
    from vicinal.mechanisms.game._schema import GoodsRules
    from vicinal.node.protocol.numbers import Matrix, Vector


@dataclass(frozen=True, slots=True)
class QuadraticProblem:
    """A welfare maximisation problem with separable quadratic utilities.

    Attributes:
        agents: the agents' ids.
        theta, sigma: the utilities' coefficients, with shape (agents, goods).
        capacities: the amounts of the private goods, or None for a public good.
    """

    agents: tuple[str, ...]
    theta: Matrix
    sigma: Matrix
    capacities: Sequence[float] | None

    @classmethod
    def build(
        cls, rules: GoodsRules, private_inputs: Mapping[str, Mapping[str, object]]
    ) -> QuadraticProblem | None:
        """Return the problem, or None unless all utilities are separable quadratics without bounds."""
        joined, shape = join_quadratics(private_inputs.values()), (len(private_inputs), count_goods(rules))
        if joined is None or has_level_floor(rules) or joined.goods != math.prod(shape):
            return None
        return cls(
            tuple(private_inputs),
            joined.theta.reshape(shape),
            joined.sigma.reshape(shape),
            rules.get("capacities"),
        )

    def optimum(self) -> Optimum:
        """Return the allocation that maximises the sum of all utilities."""
        theta, sigma = self.theta, self.sigma
        if self.capacities is None:
            multiplier = np.empty(0)
            level = -0.5 * correctly_rounded_sum(sigma) / correctly_rounded_sum(theta)
            allocation = dict.fromkeys(self.agents, level)
            prices = dict(zip(self.agents, 2.0 * theta * level + sigma, strict=True))
        else:
            weights = -0.5 / theta
            multiplier = (correctly_rounded_sum(weights * sigma) - self.capacities) / correctly_rounded_sum(
                weights
            )
            allocation = dict(zip(self.agents, (multiplier - sigma) / (2.0 * theta), strict=True))
            prices = dict.fromkeys(self.agents, multiplier)
        return Optimum(allocation, prices, self.welfare(allocation), multiplier)

    def utilities_of(self, allocation: Mapping[str, Sequence[float] | Vector]) -> list[float]:
        """Return each agent's utility for its allocation, in the order of ``agents``."""
        x = np.array([allocation[i] for i in self.agents], np.float64)
        return list(map(math.fsum, ((self.theta * x + self.sigma) * x).tolist()))

    def welfare(self, allocation: Mapping[str, Vector]) -> float:
        """Return the correctly rounded sum of all agents' utilities."""
        return math.fsum(self.utilities_of(allocation))
