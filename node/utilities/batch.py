"""Evaluation of many agents' utilities at once, for vectorised protocols."""

from collections.abc import Callable, Collection, Mapping
from typing import TYPE_CHECKING

import numpy as np

from vicinal.node.utilities.quadratic import Quadratic

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentId
    from vicinal.node.protocol.numbers import Matrix, Vector
    from vicinal.node.utilities.utility import Utility


def join_quadratics(specs: Collection[Mapping[str, object]]) -> Quadratic | None:
    """Combine n agents' quadratic utilities, each over K goods, into a single utility over n * K goods.

    One array operation on the result then serves all agents. Return None unless all utilities are valid,
    strictly concave separable quadratics without bounds.
    """
    keys = {"family", "theta", "sigma"}
    if not all(description.keys() == keys and description["family"] == "quadratic" for description in specs):
        return None
    try:
        theta, sigma = (
            np.array([description[key] for description in specs], np.float64) for key in ("theta", "sigma")
        )
        return Quadratic(theta.ravel(), sigma.ravel()) if theta.ndim == sigma.ndim == 2 else None
    except ValueError:
        return None


class UtilityBatch:
    """The utilities of n agents over K goods. Results are bit-identical to evaluating each separately.

    Quadratic utilities are evaluated as arrays, and all others one agent at a time.

    Args:
        utilities: agent -> its utility. All must have the same number of goods.
    """

    def __init__(self, utilities: Mapping[AgentId, Utility]) -> None:
        numbered = list(enumerate(utilities.items()))
        quadratic = [(k, v) for k, (_, v) in numbered if type(v) is Quadratic]
        self._others = [(k, i, v) for k, (i, v) in numbered if type(v) is not Quadratic]
        # Select the rows of the agents with quadratic utilities. Usually these are all rows, and a slice is
        # then faster than an index array.
        self._rows = np.array([i for i, _ in quadratic]) if self._others else np.s_[:]
        shape = (len(quadratic), numbered[0][1][1].goods)
        self._theta = np.array([v.theta for _, v in quadratic]).reshape(shape)
        self._sigma = np.array([v.sigma for _, v in quadratic]).reshape(shape)

    @classmethod
    def _from_joined_quadratics(cls, joined: Quadratic, agents: int) -> UtilityBatch:
        """Create a batch from the result of ``join_quadratics``."""
        self = cls.__new__(cls)
        self._others, self._rows = [], np.s_[:]
        self._theta, self._sigma = joined.theta.reshape(agents, -1), joined.sigma.reshape(agents, -1)
        return self

    def gradient(self, x: Matrix) -> Matrix:
        """Return each agent's marginal utilities at its own allocation, with one row per agent and one column
        per good.
        """
        gradients = np.empty_like(x)
        if self._theta.size:
            gradients[self._rows] = 2.0 * self._theta * x[self._rows] + self._sigma
        self._fill(gradients, lambda k, utility: utility.gradient(x[k]))
        return gradients

    def demand(self, price: Matrix, ridge: Matrix | Vector | float = 0.0) -> Matrix:
        """Return each agent's demand at its own price, with one row per agent and one column per good.

        ``ridge`` weights each agent's quadratic penalty; see ``Utility.demand``.
        """
        if not self._others:
            return np.asarray((price - self._sigma) / (2.0 * self._theta - ridge))
        demands = np.empty_like(price)
        ridges = np.broadcast_to(ridge, price.shape)
        if self._theta.size:
            rows = self._rows
            demands[rows] = (price[rows] - self._sigma) / (2.0 * self._theta - ridges[rows])
        self._fill(demands, lambda k, utility: utility.demand(price[k], ridges[k]))
        return demands

    def _fill(self, rows: Matrix, evaluate: Callable[[int, Utility], Vector]) -> None:
        for k, agent, utility in self._others:
            try:
                rows[k] = evaluate(k, utility)
            except Exception as error:
                error.add_note(f"agent {agent}")
                raise
