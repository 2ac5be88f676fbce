"""The base class of synchronisers, which decide when an agent's protocol advances.

``round_synchroniser`` implements synchronous rounds, and ``tick_synchroniser`` asynchronous mode.
"""

import abc
from collections.abc import Collection
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal.broker.codec import Message
    from vicinal.node._driver.agent import AgentDriver
    from vicinal.node._driver.store import StoredState
    from vicinal.node.protocol.agent_config import AgentId


class Synchroniser(abc.ABC):
    """The policy that decides when a protocol advances, and with which messages.

    The driver checks each message's sender, incarnation and epoch before passing it to ``receive_message``.
    The synchroniser steps the protocol, has the driver publish the output, and retransmits lost messages.

    Args:
        agent: the agent's driver.
    Attributes:
        barrier: whether all neighbours must announce themselves before the agent sends.
        needs_precise_timer: whether ``deadline`` needs millisecond precision.
        deadline: the clock time at which ``tick`` is next due.
    """

    barrier: bool

    def __init__(self, agent: AgentDriver) -> None:
        self.agent = agent

    @property
    @abc.abstractmethod
    def deadline(self) -> float: ...

    @property
    def needs_precise_timer(self) -> bool:
        return False

    @abc.abstractmethod
    def clear_buffered_messages(self) -> None:
        """Discard the buffered messages when a new computation begins."""

    @abc.abstractmethod
    def replay_log(self, stored: StoredState) -> None:
        """Feed the logged messages to the protocol without publishing its output."""

    def drop_neighbours(self, names: tuple[AgentId, ...]) -> None:
        """Continue the protocol without these neighbours."""
        raise NotImplementedError(f"{names} are gone: expected a new epoch")

    def add_state_to_snapshot(self, saved: StoredState) -> None:
        """Add the synchroniser's state to a snapshot, if ``replay_log`` needs more than the message log."""
        return

    @abc.abstractmethod
    def record_message_sent(self, now: float) -> None:
        """Record that the agent is sending a new message."""

    @abc.abstractmethod
    def resend_after_interruption(self, now: float) -> None:
        """Retransmit after a restart or reconnection, since the last message may have been lost."""

    def handle_sent_count(self, src: AgentId, sent: int) -> None:
        """Handle a neighbour's report of how many messages it has sent."""
        return

    def handle_return(self, src: AgentId, sent: int) -> None:
        """Handle a neighbour's report that it has returned after sending this many messages."""
        return

    def handle_retransmit_request(self, newest: Message) -> None:
        """Handle a neighbour's request to retransmit this agent's message. ``newest`` is the neighbour's
        own latest message. The neighbour wants this agent's message of the same round.
        """
        return

    def record_retransmit_answer(self, src: AgentId) -> None:
        """Record that a neighbour has answered a retransmission request."""
        return

    def record_protocol_finished(self, now: float) -> None:
        """Record that the protocol has returned. Neighbours may still need its last message."""
        return

    @abc.abstractmethod
    def receive_message(self, message: Message) -> None:
        """Handle a neighbour's message. The caller has checked that it belongs to the current computation and
        comes from the neighbour's latest process.

        Raises:
            AgentError: if the agent cannot go on.
        """

    @abc.abstractmethod
    def advance(self) -> None:
        """Step the protocol if the buffered messages allow it."""

    @abc.abstractmethod
    def tick(self, now: float) -> None:
        """Do the work that is due at ``deadline``, such as requesting lost messages or stepping the
        protocol.
        """

    @abc.abstractmethod
    def awaited_neighbours(self) -> Collection[AgentId]:
        """Return the neighbours whose message the running protocol is waiting for."""

    def retransmit_needed_messages(self) -> None:
        """Retransmit the messages that neighbours may still need."""
        rounds = self.agent.protocol_instance.recent_messages
        self.agent.retransmit([message for outgoing in rounds for message in outgoing])
