"""Where messages come in: decoded and checked once, then handed to every local agent that listens."""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.broker import codec
from vicinal.broker.codec import Malformed

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from vicinal.node.driver.agent import Agent
    from vicinal.node.protocol.part import AgentId


class Dispatcher:
    """Dispatches what arrives on one connection, or on several that belong to the same process.

    Args:
        run: how its messages name the run, ``AgentConfig.voice``; those of any other run are counted and dropped.
        agents: the agents behind this connection.
    """

    def __init__(self, run: str, agents: Iterable[Agent]) -> None:
        self.run, self._agents = run, tuple(agents)
        self._readers: dict[str, tuple[AgentId, list[Agent]]] = {}
        self._statuses: dict[str, tuple[AgentId, list[Agent]]] = {}
        self.cut(())
        self._topics = (*self._statuses, *self._readers)

    def topics(self) -> tuple[str, ...]:
        """Each topic that some local agent reads, once."""
        return self._topics

    def cut(self, links: Collection[tuple[AgentId, AgentId]]) -> None:
        """Let nothing in over these links, in either direction, and everything over all others."""
        self._readers, self._statuses = {}, {}
        for agent in self._agents:
            for topic, src in agent.subscriptions().items():
                if (src, agent.id) in links or (agent.id, src) in links:
                    continue
                table = self._statuses if topic.endswith("/status") else self._readers
                table.setdefault(topic, (src, []))[1].append(agent)

    def deliver(self, topic: str, payload: bytes) -> None:
        """Take in one message from the network. Whatever is wrong with it is counted by kind and dropped.

        Raises:
            AgentError: if an agent behind this connection cannot go on.
        """
        entry = self._readers.get(topic)
        if entry is None:
            if (status := self._statuses.get(topic)) is not None:
                for agent in status[1]:
                    agent.receive_status(status[0], payload)
            return  # any other topic: nobody here subscribed to it
        src, agents = entry
        try:
            messages, asks = codec.decode_all(payload)
        except Malformed as error:
            kind = error.kind
        else:
            for message in messages:
                if message.src != src or message.run != self.run:
                    break
            else:
                for agent in agents:
                    if messages[0].again and not asks:
                        agent.keeper.answered(src)
                    for message in messages:
                        agent.receive(message)
                    if asks:
                        agent.asked(messages[-1])
                return
            foreign = any(message.run != self.run for message in messages)
            kind = "foreign-run" if foreign else "forged-sender"
        for agent in agents:
            agent.reject(kind)
