"""Run two communication protocols (exchanges) in the same rounds by combining their messages.

The linear mechanism uses this to flood quotes within groups while it computes sums for each constraint.
"""

from collections.abc import Generator
from typing import Any

from vicinal.mechanisms.network._protocol.agent.quote_flood import is_empty_body
from vicinal.node.protocol import AgentId, Heard, Say
from vicinal.node.protocol.protocol import pair_validator


def run_in_same_rounds[First, Second](
    one: Generator[Say, Heard, First], other: Generator[Say, Heard, Second], kind: str
) -> Generator[Say, Heard, tuple[First, Second]]:
    """Run two communication protocols (exchanges) in the same rounds, and return both results.

    Each direct message is a pair with one element per exchange, or None where an exchange sends nothing. The
    exchanges may only send direct messages. Each must take the same number of rounds at every agent, so that
    all agents finish together.
    """
    protocols = (_WrappedProtocol(one), _WrappedProtocol(other))
    while any(protocol.say is not None for protocol in protocols):
        to = {
            j: tuple(protocol.message_for(j) for protocol in protocols)
            for j in sorted(
                {j for protocol in protocols if protocol.say is not None for j in protocol.say.to}
            )
        }
        heard = yield Say(
            to=to,
            kind=kind,
            accepts=is_empty_body,
            accepts_direct=pair_validator(protocols[0].accepts, protocols[1].accepts),
        )
        for k, protocol in enumerate(protocols):
            protocol.deliver(
                Heard(heard.messages, {j: body[k] for j, body in heard.direct.items() if body[k] is not None})
            )
    return protocols[0].result, protocols[1].result


class _WrappedProtocol:
    """One of two protocols that run in the same rounds. ``say`` holds the protocol's next message, or None
    once the protocol has finished.
    """

    def __init__(self, exchange: Generator[Say, Heard, object]) -> None:
        self._exchange = exchange
        self.say: Say | None = None
        self.result: Any = None
        self._advance(None)

    def _advance(self, heard: Heard | None) -> None:
        try:
            self.say = self._exchange.send(heard)  # type: ignore[arg-type]
        except StopIteration as stop:
            self.say, self.result = None, stop.value

    def deliver(self, heard: Heard) -> None:
        """Deliver a round's messages to the wrapped protocol, unless it has finished."""
        if self.say is not None:
            self._advance(heard)

    def message_for(self, neighbour: AgentId) -> object:
        """Return the wrapped protocol's message for one neighbour, or None if there is no message."""
        return None if self.say is None else self.say.to.get(neighbour)

    def accepts(self, body: object, src: AgentId) -> bool:
        """Return whether the wrapped protocol accepts a direct message from the neighbour ``src``."""
        if body is None or self.say is None:
            return body is None
        return self.say.accepts_direct is None or self.say.accepts_direct(body, src)
