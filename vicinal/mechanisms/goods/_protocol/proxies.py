"""The message format shared by the contracts for private goods (thesis section 3.3) and public goods (section
4), on any strongly connected graph.

An agent's message is one array of shape (N+1, K): row 0 is its demand y_i, row 1+r is q_i^r, its proxy of
agent r's demand (r in the order of ``Routes.agents``). Proxies travel one hop per round, damped by xi, so a
demand reaches all agents through messages between neighbours. From its neighbours' messages agent i decodes

    Z_i^r = q_{n(i,r)}^r / xi^e(i,r)  (r != i),     Z_i^i = q_{n(i,i)}^i / xi^g_i,    S_i = sum_{r != i} Z_i^r

with e(i,r) = max(1, d(i,r) - 1) and g_i = d(n(i,i), i): (4.16b), (4.26b) with the exponents corrected.
Both taxes penalise inaccurate proxies with the same three sums of squares (also corrected),

    |q_i^i - xi y_i|^2 + sum over neighbours r of |q_i^r - xi y_r|^2
                       + sum over the others of |q_i^r - xi q_{n(i,r)}^r|^2,

which a best response makes zero. A contract adds allocation, price, and the demand of a best response.

With derived units, the penalty is weighted by the typical price over the typical amount; see ``scales``.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface.contract import OWN, Outcome

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.node.protocol import AgentId, Routes
    from vicinal.node.protocol.numbers import Matrix, Vector
    from vicinal.node.utilities import Utility


@dataclass(frozen=True, slots=True)
class ProxyView:
    """The quantities that an agent decodes from its neighbours' messages.

    Attributes:
        demands: S_i, the sum of the other agents' demands, shape (K,).
        own: Z_i^i, this agent's demand as echoed by a neighbour, shape (K,).
        targets: the values of q_i^r that incur no penalty, shape (N, K). The agent's own row is unused.
    """

    demands: Vector
    own: Vector
    targets: Matrix


def demand_row_indices(
    routes: Routes, start: Mapping[AgentId, int]
) -> tuple[NDArray[np.intp], NDArray[np.intp]]:
    """Find the rows that hold each agent's demand in the neighbours' messages, which are stacked into one
    matrix. Return two arrays of row indices: one for decoding the demands, and one for relaying them.

    For each agent r, the first gives the proxy from which r's demand is decoded. The second gives the row
    that this agent's proxy of r must relay.

    Args:
        routes: distances and next hops.
        start: neighbour -> the first row of its message.
    """
    proxies = np.array([start[routes.hop[r]] + 1 + k for k, r in enumerate(routes.agents)], dtype=np.intp)
    repeated = proxies.copy()
    for k, r in enumerate(routes.agents):
        if r in start:
            # Agent r is a neighbour and sends its demand directly, so relay that demand instead of a copy of
            # it.
            repeated[k] = start[r]
    return proxies, repeated


class Proxies(ABC):
    """Base class of the allocation and tax rules in which each message holds a proxy (a damped copy) of every
    agent's demand.

    Args:
        routes: distances and next hops.
        neighbours: its in-neighbours in ascending order.
        utility: its private valuation of K goods, or of a public good with K features.
        xi: damping, in (0, 1), the same at every agent.
        delta: price scale, > 0, the same at every agent.
    Raises:
        ValueError: for fewer than three agents or a parameter out of range.
    """

    # An agent pays a penalty for relaying demands inaccurately. This is its coefficient, in money per squared
    # unit of a good. The thesis uses 1.
    penalty: Vector | float = 1.0
    slope: Vector
    _least_agents = 3

    def __init__(
        self,
        routes: Routes,
        neighbours: Sequence[AgentId],
        utility: Utility,
        xi: float,
        delta: float,
    ) -> None:
        n = len(routes.agents)
        if n < self._least_agents:
            raise ValueError(f"the contract needs at least {self._least_agents} agents, got {n}")
        if not 0 < xi < 1 or not np.all(np.isfinite(delta) & (delta > 0)):
            raise ValueError(f"expected 0 < xi < 1 and 0 < delta < inf, got xi = {xi}, delta = {delta}")
        self.routes = routes
        self.utility = utility
        self.agents = n
        self.xi = xi
        self.delta = delta
        self.shape = (n + 1, utility.goods)
        self._me = routes.agents.index(routes.me)
        # The indices of the rows of this agent's message that relay other agents' demands.
        self.repeated = np.delete(np.arange(1, n + 1), self._me)

        # Precompute where each agent's demand is found in the array that stacks the neighbours' messages.
        self._neighbours = tuple(neighbours)
        first_rows = {j: k * (n + 1) for k, j in enumerate(neighbours)}
        self._proxies, self._repeated = demand_row_indices(routes, first_rows)
        # Give this agent's own demand the weight 0, so that only the other agents' demands are summed.
        scale = np.insert(xi ** -routes.exponents(), self._me, 0.0)
        self.scale: Matrix = scale[:, None]
        self.echo = xi**-routes.echo

    def opening(self) -> Matrix:
        """Return the agent's initial message, in which its own demand and all relayed demands are zero."""
        return np.zeros(self.shape)

    def accepts(self, body: object, src: AgentId) -> bool:
        """Return whether a message body is a float64 array of shape (agents + 1, goods)."""
        return type(body) is np.ndarray and body.shape == self.shape and body.dtype == np.float64

    def view(self, messages: Mapping[AgentId, Matrix]) -> ProxyView:
        """Decode the neighbours' messages. The result does not depend on this agent's message."""
        stacked = np.concatenate([messages[j] for j in self._neighbours])
        proxies = stacked[self._proxies]
        return ProxyView(
            demands=(proxies * self.scale).sum(axis=0),
            own=proxies[self._me] * self.echo,
            targets=self.xi * stacked[self._repeated],
        )

    def best_response(self, view: ProxyView) -> Matrix:
        """Return the unique message that maximises the agent's utility minus its tax, given its neighbours'
        decoded messages. Its shape is (agents + 1, goods).
        """
        return self.repeating(self.demand(view), view)

    def outcome(self, message: Matrix, view: ProxyView) -> Outcome:
        """Return the allocation, price and tax if this agent sends ``message``."""
        demand = message[0]
        allocation = self.allocation(demand, view)
        price = self.price(view)
        tax = float(self.bill(allocation, price)) + self.squares(message, view)
        return Outcome(allocation, price, tax + float(self.anchor(demand, view)))

    # The methods below take arrays with one entry per good. If the utility is a ``UtilityBatch`` of several
    # agents, the arrays have one row per agent.

    @abstractmethod
    def demand(self, view: ProxyView) -> Vector:
        """Return the demand that maximises this agent's payoff, given its neighbours' decoded messages."""

    @abstractmethod
    def allocation(self, demand: Vector, view: ProxyView) -> Vector:
        """Return the allocation x_i that results from this demand."""

    @abstractmethod
    def price(self, view: ProxyView) -> Vector:
        """Return the price that this agent pays per unit of each good."""

    @abstractmethod
    def bill(self, allocation: Vector, price: Vector) -> Vector:
        """Return the cost of the allocation, summed over goods."""

    def anchor(self, demand: Vector, view: ProxyView) -> Vector | float:
        """Return an extra tax term that subclasses may define; the default is 0.

        It is added to the cost of the allocation and the penalty for relaying demands wrongly.
        """
        return 0.0

    def repeating(self, demand: Vector, view: ProxyView) -> Matrix:
        """Return the message that announces this demand and relays all demands accurately, and so incurs no
        tax penalty.
        """
        message = np.empty(self.shape)
        message[0] = demand
        message[1:] = view.targets
        message[1 + self._me] = self.xi * demand
        return message

    def squares(self, message: Matrix, view: ProxyView) -> float:
        """Return the tax penalty for relaying demands inaccurately: the weighted sum of the squared
        errors.
        """
        errors = message[1:] - view.targets
        errors[self._me] = message[1 + self._me] - self.xi * message[0]
        return float((self.penalty * np.square(errors)).sum())

    def residual(self, reply: Matrix, message: Matrix, view: ProxyView) -> float:
        """Return the largest absolute difference between the entries of the agent's message and of its best
        response ``reply``, in units of demand.
        """
        return self.size(reply - message)

    def size(self, message: Matrix) -> float:
        """Return the largest absolute value in a message (its infinity norm)."""
        return float(np.abs(message).max())

    def spread(self, remembered: Callable[[AgentId], float]) -> float:
        """Return how much this agent's earlier messages differ from its newest one. The comparison covers
        only the past messages that the learning dynamics still use.
        """
        return remembered(OWN)


def equilibrium_message(routes: Routes, demands: Matrix, xi: float) -> Matrix:
    """Return the message that one agent sends at the Nash equilibrium, given all agents' equilibrium
    demands. Only tests and checks use this function.

    q_i^r = xi^d(i,r) y_r and q_i^i = xi y_i, (4.44) and (4.55).

    Args:
        routes: that agent's routes.
        demands: all agents' y, shape (N, K), in the order of ``Routes.agents``.
        xi: damping.
    Returns:
        Shape (N+1, K).
    """
    hops = np.array([max(1, routes.distance[r]) for r in routes.agents], dtype=np.float64)
    return np.vstack([demands[routes.agents.index(routes.me)], xi ** hops[:, None] * demands])
