"""What the drivers of async agents have in common as receivers of a ``Dispatcher``."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from vicinal.broker import topics

if TYPE_CHECKING:
    from vicinal.broker.codec import Message
    from vicinal.node.protocol.agent_config import AgentId


class AsyncReceiver:
    """The base of the drivers of async agents, which take no part in retransmission."""

    def record_retransmit_answer(self, src: AgentId) -> None:
        """Do nothing, because async agents never retransmit."""

    def handle_retransmit_request(self, newest: Message) -> None:
        """Do nothing, because async agents never retransmit."""


def list_message_topics(run: str, receiver: AgentId, senders: Iterable[AgentId]) -> dict[str, AgentId]:
    """Return the topics on which these senders reach an agent, with the sender that publishes on each."""
    return {topic: j for j in senders for topic in (topics.say(run, j), topics.to(run, j, receiver))}
