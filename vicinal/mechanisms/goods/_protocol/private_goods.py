"""The contract (allocation and tax rule) for K private goods from thesis section 3.3. It works on any
strongly connected graph.

Messages, proxies, Z_i and S_i are those of ``vicinal.mechanisms.goods._protocol.proxies``. With them

    allocation  x_i = y_i - S_i/(N-1) + c/N                                                (4.15)
    price       p_i = (Z_i^i + S_i) / delta            independent of agent i's message    (4.16b)
    tax         t_i = p_i.(x_i - c/N) + the three sums of squares                          (4.16a)
    best response   q without a penalty;  y_i = S_i/(N-1) - c/N + (grad v_i)^{-1}(p_i)     (4.63), corrected

At the Nash equilibrium p_i = lambda* and x_i = x_i*, and the taxes sum to zero.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

import numpy as np

from vicinal._base.spelling import format_count
from vicinal.mechanisms.goods._protocol.proxies import Proxies, ProxyView

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentId, Routes
    from vicinal.node.protocol.numbers import Matrix, Vector
    from vicinal.node.utilities import Utility


class PrivateGoods(Proxies):
    """One agent's allocation rule, tax rule and best response for private goods.

    To study a variant, override some methods in a subclass, and pass it to ``private-goods`` as
    ``rules={"contract": MyVariant}``. The tax is ``bill`` plus ``anchor`` plus the penalty ``squares``. If
    your change moves an agent's best response, override ``demand`` too. A ``view`` has ``demands``, the sum
    of the others' demands, and ``own``, a neighbour's copy of this agent's. ``self.routes.me`` is the id of
    the agent, and ``self.routes.agents`` has all ids.

    Args:
        routes: distances and next hops.
        neighbours: its in-neighbours in ascending order.
        utility: its private valuation of K goods.
        capacities: c, K numbers.
        xi: damping, in (0, 1), the same at every agent.
        delta: price scale, > 0, the same at every agent.
    Raises:
        ValueError: for fewer than three agents, a parameter out of range, or a mismatched number of goods.
    """

    def __init__(
        self,
        routes: Routes,
        neighbours: Sequence[AgentId],
        utility: Utility,
        capacities: Sequence[float],
        xi: float,
        delta: float,
    ) -> None:
        super().__init__(routes, neighbours, utility, xi, delta)
        if utility.goods != len(capacities):
            raise ValueError(
                f"agent {routes.me}: utility of {format_count(utility.goods, 'good')}, {len(capacities)} "
                "capacities"
            )
        self._others = self.agents - 1
        self.slope = np.ones(utility.goods)  # derivative of the allocation with respect to the demand
        self._share = np.asarray(capacities, dtype=np.float64) / self.agents

    def price(self, view: ProxyView) -> Vector:
        """Return this agent's price for each good: its estimate of total demand, divided by the
        price scale.
        """
        return (view.own + view.demands) / self.delta

    def demand(self, view: ProxyView) -> Vector:
        """Return the demand y_i for which this agent is allocated the amount that it prefers at its
        current price p_i.

        The formula is y_i = S_i/(N-1) - c/N + (grad v_i)^{-1}(p_i).
        """
        return view.demands / self._others - self._share + self.utility.demand(self.price(view))

    def allocation(self, demand: Vector, view: ProxyView) -> Vector:
        """Return the agent's allocation: its demand, minus the others' mean demand, plus an equal share of
        the capacity.
        """
        return demand - view.demands / self._others + self._share

    def bill(self, allocation: Vector, price: Vector) -> Vector:
        """Return the agent's payment: its price times the quantity that it gets beyond an equal share, summed
        over goods.
        """
        return np.asarray((price * (allocation - self._share)).sum(axis=-1))


def equilibrium_demands(
    allocation: Matrix, multiplier: Vector, capacities: Sequence[float], delta: float
) -> Matrix:
    """Return all agents' equilibrium demands, given the optimal allocation and the clearing prices.

    They are y_i = (N-1)/N (x_i* - c/N) + delta lambda*/N (thesis (4.48), corrected).

    ``vicinal.mechanisms.goods._protocol.proxies.equilibrium_message`` converts them to messages, for tests
    and checks.

    Args:
        allocation: the optimal x*, shape (N, K), agents ascending.
        multiplier: lambda*, shape (K,).
        capacities: c, K numbers.
        delta: price scale.
    Returns:
        Shape (N, K).
    """
    n = len(allocation)
    share = np.asarray(capacities, dtype=np.float64) / n
    return (n - 1) / n * (allocation - share) + delta * multiplier / n
