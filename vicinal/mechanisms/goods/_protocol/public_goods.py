"""The contract (allocation and tax rule) for a public good with P features, from thesis section 4. It works
on any strongly connected graph.

All agents get the same x, and each pays a personal price for it. Messages, proxies, Z_i and S_i
are those of ``vicinal.mechanisms.goods._protocol.proxies``. With them

    allocation  x_i = (y_i + S_i) / N                                                      (4.25)
    price       p_i = delta ((N-1) Z_i^i - S_i)        independent of agent i's message    (4.26b), corrected
    tax         t_i = p_i.x_i + the three sums of squares
                      + (delta/2) |xi Z_i^i - xi y_i|^2                                    (4.26a), corrected

The last term is zero at the equilibrium, and makes the best response a contraction. With penalty-free
proxies q, the first-order condition for y_i is

    (grad v_i(x_i) - p_i) / N + delta xi^2 (Z_i^i - y_i) = 0,                               (4.74b)

which is that of a strictly concave maximisation over the allocation:

    x_i = argmax v_i(x) - (N^2 delta xi^2 / 2) |x|^2 - b.x,     b = p_i - N delta xi^2 (Z_i^i + S_i)
    y_i = N x_i - S_i

At the Nash equilibrium x_i = x* and p_i = mu_i* = grad v_i(x*), and the taxes sum to zero.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.goods._protocol.proxies import Proxies, ProxyView

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentId, Routes
    from vicinal.node.protocol.numbers import Matrix, Vector
    from vicinal.node.utilities import Utility


class PublicGoods(Proxies):
    """One agent's allocation rule, tax rule and best response for a public good.

    To study a variant, override some methods in a subclass, and pass it to ``public-goods`` as
    ``rules={"contract": MyVariant}``. The tax is ``bill`` plus ``anchor`` plus the penalty ``squares``. If
    your change moves an agent's best response, override ``demand`` too. A ``view`` has ``demands``, the sum
    of the others' demands, and ``own``, a neighbour's copy of this agent's. ``self.routes.me`` is the id of
    the agent, and ``self.routes.agents`` has all ids.

    Args:
        routes: distances and next hops.
        neighbours: its in-neighbours in ascending order.
        utility: its private valuation of the P features.
        features: P.
        xi: damping, in (0, 1), the same at every agent.
        delta: price scale, > 0, the same at every agent.
    Raises:
        ValueError: for fewer than three agents, or a parameter out of range.
    """

    _public = True

    def __init__(
        self,
        routes: Routes,
        neighbours: Sequence[AgentId],
        utility: Utility,
        features: int,
        xi: float,
        delta: float,
    ) -> None:
        super().__init__(routes, neighbours, utility, xi, delta)
        # The derivative of the public good's level with respect to this agent's demand.
        self.slope = np.full(features, 1.0 / self.agents)
        # An agent pays a quadratic penalty if its demand differs from a neighbour's copy of that demand. This
        # coefficient times the difference is the penalty's derivative with respect to the level of the public
        # good.
        self._anchor = self.agents * delta * xi**2

    def price(self, view: ProxyView) -> Vector:
        """Return the personal price that this agent pays per unit of each feature of the public good."""
        return self.delta * ((self.agents - 1) * view.own - view.demands)

    def demand(self, view: ProxyView) -> Vector:
        """Return the demand that maximises this agent's payoff, given the others' demands.

        This demand moves the public good to the agent's preferred level. The module docstring derives the
        formula.
        """
        price = self.price(view) - self._anchor * (view.own + view.demands)
        wanted = self.utility.demand(price, self.agents * self._anchor)
        return self.agents * wanted - view.demands

    def allocation(self, demand: Vector, view: ProxyView) -> Vector:
        """Return the level of the public good: the mean of this agent's demand and all other
        agents' demands.
        """
        return (demand + view.demands) / self.agents

    def bill(self, allocation: Vector, price: Vector) -> Vector:
        """Return the agent's payment: its personal price times the good's level, summed over features."""
        return np.asarray((price * allocation).sum(axis=-1))

    def anchor(self, demand: Vector, view: ProxyView) -> Vector | float:
        """Return the tax penalty for a demand that differs from a neighbour's copy of it. The penalty is
        proportional to the squared difference.
        """
        unechoed = np.square(self.xi * (view.own - demand))
        if np.ndim(self.delta):  # during a price search, each feature of the good has its own delta
            return np.asarray((self.delta / 2.0 * unechoed).sum(axis=-1))
        return np.asarray(self.delta / 2.0 * unechoed.sum(axis=-1))


def equilibrium_demands(allocation: Vector, prices: Matrix, delta: float) -> Matrix:
    """Return all agents' equilibrium demands, given the optimal level of the public good and each agent's
    personal price for it.

    They are y_i = x* + mu_i*/(delta N) (thesis (4.59)).

    ``vicinal.mechanisms.goods._protocol.proxies.equilibrium_message`` converts them to messages, for tests
    and checks.

    Args:
        allocation: the optimal x*, shape (P,).
        prices: mu_i* = grad v_i(x*), shape (N, P), agents ascending; they sum to zero.
        delta: price scale.
    Returns:
        Shape (N, P).
    """
    return allocation + prices / (delta * len(prices))
