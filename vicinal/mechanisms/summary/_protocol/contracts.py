"""The contracts (allocation and tax rules) of the summary mechanism. The size of an agent's message is
proportional to its degree in a spanning tree (docs/design/goods-theory.md).

N(i) are the neighbours of agent i on the tree, phi(i) in N(i) echoes its demand, I_i = {k : phi(k) = i}.
An agent's message is one array of shape (1 + |N(i)| + |I_i|, K): row 0 is its demand y_i, then n_i^j for
each j in N(i), the sum of the demands of all agents behind j, then q_i^j for each j in I_i, its proxy of
that neighbour's demand. That is fewer than four rows on average, for any N. From the neighbours' messages

    B_i^j = y_j + sum over k in N(j), k != i, of n_j^k,      A_i = sum over j of B_i^j,
    q_i   = q_phi(i)^i

so A_i is agent i's estimate of the others' total demand, and q_i is its echo. With weights w_i > 0 that
sum to 1 and a price scale delta > 0, both fixed before play, D_i = delta (1 - w_i):

    private goods (``EchoContract``: plain; ``AnchoredContract``)
        allocation  x_i = (1 - w_i) y_i - w_i A_i + c/N
        price       p_i = (q_i + A_i) / delta                      independent of agent i's message
        tax         t_i = p_i.(x_i - c/N) + sum_j |n_i^j - B_i^j|^2 + sum_j |q_i^j - y_j|^2
                          (+ (1 - w_i)/(2 delta) |q_i - y_i|^2 if anchored)
    public goods (``AnchoredPublicContract``)
        allocation  x_i = y_i + A_i
        price       p_i = delta ((1 - w_i) q_i - w_i A_i)
        tax         t_i = p_i.x_i + the same squares + D_i/2 |q_i - y_i|^2

The plain contract of the thesis (4.14) has x_i = y_i - A_i/(N-1) + c/N: w_i = 1/N and y in other units.

B must be summed over k != i. Subtracting i's term from a total feeds rounding errors back and never settles.
"""

import math
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Self, cast

import numpy as np

from vicinal.interface.contract import OWN, Outcome
from vicinal.node.utilities import BoundedUtility

if TYPE_CHECKING:
    from vicinal.mechanisms.summary._protocol.tree_position import TreePosition
    from vicinal.mechanisms.summary._protocol.weights import SummaryParameters
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.node.protocol.numbers import Matrix, Vector
    from vicinal.node.utilities import Utility
    from vicinal.node.utilities.batch import UtilityBatch


@dataclass(slots=True)
class SummaryView:
    """The quantities that an agent decodes from its neighbours' messages.

    Attributes:
        others: A_i, the sum of the other agents' demands, shape (K,).
        own: q_i, this agent's demand as echoed by a neighbour, shape (K,).
        targets: the penalty-free values of the rows n and q of this agent's message. Row 0 is unused.
    """

    others: Vector
    own: Vector
    targets: Matrix


class SummaryContract(ABC):
    """Base class for one agent's allocation rule, tax rule and best response in the summary mechanism.

    Subclasses define the allocation, the price and ``slope``, the derivative of the allocation with respect
    to the agent's demand, shape (K,).

    Args:
        place: its position in the tree.
        utility: its private valuation of K goods.
        terms: its weight, the price scale and the weights of the norm.
        share: c/N, shape (K,); zeros for public goods.
    """

    # An agent pays a penalty for relaying demands inaccurately. This is its coefficient, in money per squared
    # unit of a good. The thesis uses 1.
    penalty: Vector | float = 1.0

    def __init__(
        self, place: TreePosition, utility: Utility, terms: SummaryParameters, share: Vector
    ) -> None:
        goods = share.size
        self.settle(utility, terms, share)
        self.shape = (place.own.rows, goods)
        # The message rows that relay other agents' demands.
        self.repeated = np.arange(1, place.own.rows)
        self._shapes = {j: (layout.rows, goods) for j, layout in place.layouts.items()}
        self._neighbours, self._echo = place.own.neighbours, place.echo
        # A message is a matrix. It starts with the agent's demand and one row per tree neighbour for the
        # total demand in that neighbour's subtree. This index marks the end of those rows.
        self._last = 1 + len(self._neighbours)

        # Precompute where the demands and their sums are found in the array that stacks the neighbours'
        # messages.
        start, rows = {}, 0
        for j in self._neighbours:
            start[j] = rows
            rows += place.layouts[j].rows
        selection = place.reads(start)
        self._added = len(selection.added)
        self._taken = np.array([*selection.added, *selection.repeated, selection.echo])
        self._segments = np.array(selection.segments)
        # The message norm divides each entry by a weight, so precompute the reciprocals. Columns are goods.
        # Rows are, in order: the agent's demand, the total demand of each neighbour's subtree, and a
        # neighbour's copy of the agent's demand.
        y, n = terms.norm
        self._inverse: Matrix = 1.0 / np.stack([y, *(n[j] for j in self._neighbours), y])
        self._scratch = np.empty_like(self._inverse)
        self._together = not terms.by_good

    @classmethod
    def of_many(cls, utilities: UtilityBatch, terms: SummaryParameters, share: Vector) -> Self:
        """Create one contract that computes for several agents at once. The weights in ``terms`` have shape
        (agents, goods).

        Only ``demand``, ``allocation``, ``price`` and ``anchor`` may be called, with arrays of that shape.
        ``vicinal.mechanisms.summary._protocol.stacked_messages`` decodes the messages.
        """
        contract = object.__new__(cls)
        contract.settle(cast("Utility", utilities), terms, share)
        return contract

    def settle(self, utility: Utility, terms: SummaryParameters, share: Vector) -> None:
        """Store the utility and the contract's parameters."""
        self.utility = utility
        self.weight = terms.weight
        self.rest = terms.rest
        self.delta = terms.delta
        self.share = share
        self.slope: Vector

    def opening(self) -> Matrix:
        """Return the initial message, which is all zeros."""
        return np.zeros(self.shape)

    def accepts(self, body: object, src: AgentId) -> bool:
        """Return whether a message body is a float64 array with the shape that its sender announced."""
        return type(body) is np.ndarray and body.shape == self._shapes.get(src) and body.dtype == np.float64

    def view(self, messages: Mapping[AgentId, Matrix]) -> SummaryView:
        """Extract from the neighbours' messages the demands that determine this agent's outcome.

        These are the demand in each neighbour's subtree, their total, and a neighbour's copy of this agent's
        demand. The result does not depend on this agent's message.
        """
        taken = np.concatenate([messages[j] for j in self._neighbours])[self._taken]
        targets = np.zeros(self.shape)
        behind = targets[1 : self._last]
        np.add.reduceat(taken[: self._added], self._segments, axis=0, out=behind)
        targets[self._last :] = taken[self._added : -1]
        return SummaryView(np.add.reduce(behind, axis=0), taken[-1], targets)

    def best_response(self, view: SummaryView) -> Matrix:
        """Return the unique message that maximises the agent's utility minus its tax, given its neighbours'
        decoded messages.
        """
        reply = view.targets.copy()
        reply[0] = self.demand(view)
        return reply

    def outcome(self, message: Matrix, view: SummaryView) -> Outcome:
        """Return the allocation, price and tax if this agent sends ``message``."""
        allocation, price = self.allocation(message[0], view), self.price(view)
        gap = message[1:] - view.targets[1:]
        squares = float((self.penalty * np.square(gap)).sum()) + float(self.anchor(message[0], view))
        # Avoid `@`, because the order of summation varies between linear algebra libraries.
        return Outcome(allocation, price, float((price * (allocation - self.share)).sum()) + squares)

    def residual(self, reply: Matrix, message: Matrix, view: SummaryView) -> float:
        """Return the distance of the message from the best response, in the norm defined in ``weights``.

        An agent measures its rows y and n, and also the echo of its demand in a neighbour's message, because
        only this agent knows the echo's weight. Each entry is thus measured by exactly one agent, and all
        residuals are at most r if and only if |beta(m) - m| <= r.
        """
        gap, last = self._scratch, self._last
        np.subtract(reply[:last], message[:last], out=gap[:last])
        np.subtract(view.own, message[0], out=gap[last])
        return self._norm(gap, self._inverse)

    def size(self, message: Matrix) -> float:
        """Return the weighted norm of a message.

        The norm covers the sender's demand and the total demands of subtrees. It omits the copies of
        neighbours' demands.
        """
        rows = message[: self._last]
        return self._norm(rows, self._inverse[: len(rows)])

    def spread(self, remembered: Callable[[AgentId], float]) -> float:
        """Return a bound on how much earlier messages differ from the newest ones. An earlier message is
        included only if the learning rule still uses it.

        The bound covers this agent's demand, its subtree sums, and a neighbour's copy of its demand.

        The learning dynamics report one maximum per message, so the smallest row weight is applied to it.
        """
        finest, demand_scale = float(self._inverse.max()), float(self._inverse[0].max())
        lengths = math.sqrt(self.utility.goods) if self._together else 1.0
        return lengths * max(finest * remembered(OWN), demand_scale * remembered(self._echo))

    def _norm(self, rows: Matrix, inverse: Matrix) -> float:
        scaled = rows * inverse
        if self._together:
            return math.sqrt(np.maximum.reduce(np.add.reduce(scaled * scaled, axis=1)))
        return float(np.maximum.reduce(np.abs(scaled), axis=None))

    @abstractmethod
    def demand(self, view: SummaryView) -> Vector:
        """Return the demand for each good that maximises this agent's payoff."""

    @abstractmethod
    def allocation(self, demand: Vector, view: SummaryView) -> Vector:
        """Return the quantity of each good that this agent gets if it announces this demand."""

    def price(self, view: SummaryView) -> Vector:
        """Return the price that this agent pays per unit of each good. For private goods, it is the total
        demand that its neighbours relay, divided by the price scale.
        """
        return (view.own + view.others) / self.delta

    def anchor(self, demand: Vector, view: SummaryView) -> Vector | float:
        """Return the tax on the gap between the agent's demand and a neighbour's copy of it. This tax is 0
        except in the "anchored" variant.
        """
        return 0.0


class EchoContract(SummaryContract):
    """The allocation and tax rule for private goods in the variant "plain".

    The price depends on the echo of the agent's demand, which returns two rounds later.

    Best response y_i = [(grad v_i)^{-1}(p_i) - c/N + w_i A_i] / (1 - w_i); at equilibrium
    y_i = x_i* - c/N + w_i delta lambda*, p_i = lambda*. Needs w_i < 1/2. With ``terms.stretch`` = N/(N-1) and
    w_i = 1/N it is the plain contract, whose coefficients of y and A are 1 and 1/(N-1).
    """

    def settle(self, utility: Utility, terms: SummaryParameters, share: Vector) -> None:
        """Store the parameters and precompute the coefficients of the allocation rule."""
        super().settle(utility, terms, share)
        self._own, self._other = terms.stretch * self.rest, terms.stretch * self.weight
        self.slope = self._own

    def demand(self, view: SummaryView) -> Vector:
        """Return the demand that gets this agent its preferred amount at its current price."""
        desired = self.utility.demand(self.price(view))
        return (desired - self.share + self._other * view.others) / self._own

    def allocation(self, demand: Vector, view: SummaryView) -> Vector:
        """Return the agent's allocation: an equal share of the capacity, plus a weighted difference between
        its own demand and the others' total demand.
        """
        return self._own * demand - self._other * view.others + self.share


class AnchoredContract(SummaryContract):
    """The allocation and tax rule for private goods in the "anchored" variant. A neighbour echoes each
    agent's demand back to it, and the agent pays a penalty for departing from that echo.

    A tax on the gap between the demand and its echo makes the best response independent of the echo: x_i =
    argmax v_i(x) - |x|^2 / (2 D) - x.(A_i - c/N) / D, with D = D_i. At the maximum, D grad v_i(x_i) = x_i +
    A_i - c/N, so y_i = x_i - c/N + w_i delta grad v_i(x_i). This form avoids the loss of precision from w_i
    A_i, where A_i grows with N. At equilibrium y_i = x_i* - c/N + w_i delta lambda* and p_i = lambda*.
    """

    def settle(self, utility: Utility, terms: SummaryParameters, share: Vector) -> None:
        """Store the parameters and precompute the coefficients of the best response."""
        super().settle(utility, terms, share)
        # Precompute D = delta (1 - w) for the best response, where delta is the price scale and w is this
        # agent's weight.
        self._span = self.delta * self.rest
        self._ridge = 1.0 / self._span
        self.slope = self.rest
        self._slope = self.weight * self.delta

    def demand(self, view: SummaryView) -> Vector:
        """Return the demand that maximises this agent's payoff. The class docstring derives the formula."""
        x = self.utility.demand((view.others - self.share) / self._span, self._ridge)
        slope = self.utility.gradient(x)
        if isinstance(self.utility, BoundedUtility):
            # If the allocation is at its lower or upper bound, the marginal value must include that bound's
            # Lagrange multiplier. The utility's gradient lacks this term, so use the first-order condition
            # instead.
            needed = (x + view.others - self.share) / self._span
            slope = np.where(self.utility.bound(x), needed, slope)
        return x - self.share + self._slope * slope

    def allocation(self, demand: Vector, view: SummaryView) -> Vector:
        """Return the agent's allocation: an equal share of the capacity, plus a weighted difference between
        its own demand and the others' total demand.
        """
        return self.rest * demand - self.weight * view.others + self.share

    def anchor(self, demand: Vector, view: SummaryView) -> Vector | float:
        """Return the tax on the squared gap between the agent's demand and a neighbour's copy of
        that demand.
        """
        gap = view.own - demand
        return np.asarray(0.5 * ((self.rest / self.delta) * (gap * gap)).sum(axis=-1))


class AnchoredPublicContract(SummaryContract):
    """The summary mechanism's allocation and tax rule for a public good. At equilibrium all agents get the
    same level x, and their personal prices sum to zero.

    x_i = argmax v_i(x) - D/2 |x|^2 + delta A_i.x with D = D_i, and y_i = x_i - A_i. There
    grad v_i(x_i) = D x_i - delta A_i, so y_i = w_i x_i + grad v_i(x_i) / delta, without the cancellation.
    At equilibrium y_i = w_i x* + mu_i*/delta, p_i = mu_i* = grad v_i(x*).
    """

    _public = True

    def settle(self, utility: Utility, terms: SummaryParameters, share: Vector) -> None:
        """Store the parameters and precompute the coefficients of the best response."""
        super().settle(utility, terms, share)
        # Precompute D = delta (1 - w) for the best response, where delta is the price scale and w is this
        # agent's weight.
        self._span = self.delta * self.rest
        self.slope = np.ones_like(self.rest)

    def demand(self, view: SummaryView) -> Vector:
        """Return the demand that maximises this agent's payoff. The class docstring derives the formula."""
        x = self.utility.demand(-self.delta * view.others, self._span)
        return self.weight * x + self.utility.gradient(x) / self.delta

    def allocation(self, demand: Vector, view: SummaryView) -> Vector:
        """Return the level of the public good: this agent's demand plus the others' total demand."""
        return demand + view.others

    def price(self, view: SummaryView) -> Vector:
        """Return the agent's personal price for the public good.

        The price rises with a neighbour's copy of the agent's demand, and falls with the others' total
        demand.
        """
        return self.delta * (self.rest * view.own - self.weight * view.others)

    def anchor(self, demand: Vector, view: SummaryView) -> Vector | float:
        """Return the tax on the squared gap between the agent's demand and a neighbour's copy of
        that demand.
        """
        gap = view.own - demand
        return np.asarray(0.5 * (self._span * (gap * gap)).sum(axis=-1))
