"""The driver for one decision, which can pause the protocol before the vote."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from vicinal.node._driver.agent import AgentDriver
from vicinal.node._driver.round_synchroniser import RoundSynchroniser
from vicinal.node.protocol import Say

if TYPE_CHECKING:
    from vicinal._standing.member.decision_protocol import DecisionProtocol
    from vicinal.broker.codec import Message
    from vicinal.node._driver.agent import Publish
    from vicinal.node.protocol import AgentConfig, Protocol


class _PausingSynchroniser(RoundSynchroniser):
    """A synchroniser that completes no round while the protocol is paused before the vote. Heartbeats
    continue during the pause.
    """

    agent: DecisionDriver

    def _validate_round_messages(self) -> bool:
        protocol = self.agent.decision_protocol
        return not (protocol and protocol.paused) and super()._validate_round_messages()

    def buffered(self) -> list[Message]:
        """Return the messages received for the current round."""
        return list(self._now.values())


class DecisionDriver(AgentDriver):
    """A driver that runs the protocol of one decision (a ``DecisionProtocol``). If ``protocol`` is None, it
    only announces that the member does not take part.
    """

    synchroniser: _PausingSynchroniser

    def __init__(
        self,
        config: AgentConfig,
        protocol: DecisionProtocol | None,
        publish: Publish,
        clock: Callable[[], float],
        nonce: str,
    ) -> None:
        self.decision_protocol = protocol
        super().__init__(config, protocol.run if protocol else _abstain, publish, clock, nonce)

    def create_synchroniser(self) -> _PausingSynchroniser:
        """Create a synchroniser that waits while the protocol is paused before the vote."""
        return _PausingSynchroniser(self)

    def exclude_neighbours(self, who: dict[str, str]) -> None:
        """Continue without some neighbours. Keep the first-round messages of the remaining neighbours, so
        that they need not be retransmitted.
        """
        early = [] if self.has_joined else self.synchroniser.buffered()
        super().exclude_neighbours(who)
        for message in early:
            if message.src in self.peers and message.epoch == self.epoch:
                self.synchroniser.receive_message(message)


def _abstain(config: AgentConfig, resume: object) -> Protocol:
    yield Say(kind="abstain")
