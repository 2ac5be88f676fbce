"""What the ways of keeping time have in common: rounds (``vicinal.node.driver.rounds``), free ticks
(``vicinal.node.driver.ticks``)."""

from __future__ import annotations

import abc
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Collection

    from vicinal.broker.codec import Message
    from vicinal.node.driver.agent import Agent
    from vicinal.node.driver.store import StoredState
    from vicinal.node.protocol.part import AgentId


class Synchroniser(abc.ABC):
    """Decides when an agent's protocol goes on, and with which of the messages that have come.

    The agent checks who speaks, in which life and in which epoch; what is left is handed to ``take``. The
    timekeeper lets the protocol hear, has the agent say what comes of it, and repeats what may be lost.

    Args:
        agent: whose time it keeps.

    Attributes:
        barrier: whether nothing may be said before every neighbour has said hello.
        eager: whether ``deadline`` wants to be kept to the millisecond.
        deadline: when ``tick`` has something to do; in the clock's seconds.
    """

    barrier: bool

    def __init__(self, agent: Agent) -> None:
        self.agent = agent

    @property
    @abc.abstractmethod
    def deadline(self) -> float: ...

    @property
    def eager(self) -> bool:
        return False

    @abc.abstractmethod
    def clear(self) -> None:
        """A new computation begins: forget what was heard in the old one."""

    @abc.abstractmethod
    def replay(self, left: StoredState) -> None:
        """Let the protocol hear again what it has heard since a snapshot; nothing is said."""

    def lose(self, names: tuple[AgentId, ...]) -> None:
        """These neighbours are gone, and the protocol goes on without them."""
        raise NotImplementedError(f"{names} are gone: expected a new epoch")

    def remember(self, saved: StoredState) -> None:
        """Add to a snapshot what ``replay`` needs beside the log."""
        return

    @abc.abstractmethod
    def said(self, now: float) -> None:
        """Something new is being said."""

    @abc.abstractmethod
    def resume(self, now: float) -> None:
        """The agent is back, from its store or on a new connection: what it said last may never have left."""

    def told(self, src: AgentId, words: int) -> None:
        """A neighbour says how many messages it has said so far."""
        return

    def asked(self, newest: Message) -> None:
        """A neighbour whose newest message this is lacks this agent's of the same round."""
        return

    def answered(self, src: AgentId) -> None:
        """A neighbour is about to say its last words again, because this agent has asked for them."""
        return

    def finished(self, now: float) -> None:
        """The protocol has returned; its last words may still be needed."""
        return

    @abc.abstractmethod
    def take(self, message: Message) -> None:
        """Take in a message of this epoch, of the sender's newest life.

        Raises:
            AgentError: if the agent cannot go on.
        """

    @abc.abstractmethod
    def advance(self) -> None:
        """Go on, if the messages that came before the agent was ready allow it."""

    @abc.abstractmethod
    def tick(self, now: float) -> None:
        """The deadline has passed."""

    @abc.abstractmethod
    def awaited(self) -> Collection[AgentId]:
        """The neighbours whose word is missing while the agent plays."""

    def again(self) -> None:
        """Publish once more what neighbours may still need."""
        self.agent.repeat([message for outgoing in self.agent.conversation.kept for message in outgoing])
