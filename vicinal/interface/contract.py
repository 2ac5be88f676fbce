"""The interface of a contract: one agent's message space, allocation, price, tax and best response.

A contract uses only its agent's utility, the public rules and the neighbours' messages. Messages are float64
arrays with one column per good (K) or feature (P). ``vicinal.mechanisms.game.play`` runs any contract.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.node.protocol.numbers import Matrix, Vector
    from vicinal.node.utilities import Utility


# The key for an agent's own messages in dicts that are otherwise keyed by neighbour id. It cannot collide
# with an id, because ids are never empty.
OWN: AgentId = ""


@dataclass(frozen=True, slots=True)
class Outcome:
    """One agent's allocation, price and tax at a given message profile.

    Attributes:
        allocation: x_i, shape (K,).
        price: p_i, shape (K,), money per unit.
        tax: t_i, money paid by the agent (negative: received).
    """

    allocation: Vector
    price: Vector
    tax: float


class Contract[View](Protocol):
    """One agent's local view of a mechanism's allocation and tax rules.

    The best response must depend on the neighbours' messages alone, so that ``view`` is computed once a round
    and both ``outcome`` and ``best_response`` read it.
    """

    @property
    def utility(self) -> Utility:
        """The agent's private utility function."""

    def opening(self) -> Matrix:
        """Return the agent's first message."""
        ...

    def accepts(self, body: object, src: AgentId) -> bool:
        """Return whether ``body`` is a valid message from neighbour ``src``."""
        ...

    def view(self, messages: Mapping[AgentId, Matrix]) -> View:
        """Extract from the neighbours' messages the values that ``outcome`` and ``best_response`` need. The
        agent's own message is not used.
        """
        ...

    def best_response(self, view: View) -> Matrix:
        """Return the unique message that maximises the agent's utility minus its tax, given the neighbours'
        messages.
        """
        ...

    def outcome(self, message: Matrix, view: View) -> Outcome:
        """Return the agent's allocation, price and tax if it sends ``message``."""
        ...

    def residual(self, reply: Matrix, message: Matrix, view: View) -> float:
        """Return the distance between the message that the agent sent and its best response.

        The distance uses the norm in which the best-response map is a contraction.

        The residuals of all agents must combine to the norm of beta(m) - m, where beta is the best-response
        map.

        Args:
            reply: the best response.
            message: the message that the agent sent.
            view: the view of the neighbours' messages of the same round.
        """
        ...

    def size(self, message: Matrix) -> float:
        """Return the norm of a message, using the same norm as ``residual``."""
        ...

    def spread(self, remembered: Callable[[AgentId], float]) -> float:
        """Return an upper bound on how much the messages in the agent's history differ from the newest ones.
        The distance is measured in the same norm as in ``residual``.

        Learning dynamics with memory need this. Together, the agents' bounds must cover every message entry.

        Args:
            remembered: maps a neighbour, or ``OWN``, to the largest absolute difference between its
                remembered messages and its newest one.
        """
        ...
