"""Base classes by which a bundled protocol declares a property that a driver or stepper must know."""

from contextvars import ContextVar
from typing import TYPE_CHECKING

from vicinal.node.protocol.protocol import Say

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentId

# Set in the context of each agent's protocol function: the nodes that it hears, but that do not hear it.
ONE_WAY_SENDERS: ContextVar[frozenset[object]] = ContextVar("one-way senders", default=frozenset())


class TwoWaySay(Say):
    """A message of a protocol that needs edges in both directions."""

    __slots__ = ()


class ResultWithBypassedEdges:
    """The result of a protocol that stopped using some edges, because they went silent. No acknowledgement is
    expected over them.

    Attributes:
        bypassed: the edges, each with its ends in ascending order.
    """

    __slots__ = ()
    bypassed: tuple[tuple[AgentId, AgentId], ...]
