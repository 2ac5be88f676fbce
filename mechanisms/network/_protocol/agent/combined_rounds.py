"""Run two communication protocols (exchanges) in the same rounds by combining their messages.

The linear mechanism uses this to flood quotes within groups while it computes sums for each constraint.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, TypeVar

from vicinal.mechanisms.network._protocol.agent.quote_flood import is_empty_body
from vicinal.node.protocol import Accepts, AgentId, Heard, Say

if TYPE_CHECKING:
    from collections.abc import Generator

_First = TypeVar("_First")
_Second = TypeVar("_Second")


def run_in_same_rounds(
    one: Generator[Say, Heard, _First], other: Generator[Say, Heard, _Second], kind: str
) -> Generator[Say, Heard, tuple[_First, _Second]]:
    """Run two communication protocols (exchanges) in the same rounds, and return both results.

    Each direct message is a pair with one element per exchange, or None where an exchange sends nothing. The
    exchanges may only send direct messages. Each must take the same number of rounds at every agent, so that
    all agents finish together.
    """
    both = (_WrappedProtocol(one), _WrappedProtocol(other))
    while any(half.say is not None for half in both):
        to = {
            j: tuple(half.message_for(j) for half in both)
            for j in sorted({j for half in both if half.say is not None for j in half.say.to})
        }
        heard = yield Say(to=to, kind=kind, accepts=is_empty_body, accepts_told=_make_pair_validator(both))
        for k, half in enumerate(both):
            half.deliver(
                Heard(heard.messages, {j: told[k] for j, told in heard.direct.items() if told[k] is not None})
            )
    return both[0].result, both[1].result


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

    def accepts(self, told: object, src: AgentId) -> bool:
        """Return whether the wrapped protocol accepts a direct message from the neighbour ``src``."""
        if told is None or self.say is None:
            return told is None
        return self.say.accepts_told is None or self.say.accepts_told(told, src)


def _make_pair_validator(both: tuple[_WrappedProtocol, _WrappedProtocol]) -> Accepts:
    def accepts(told: object, src: AgentId) -> bool:
        return (
            type(told) is tuple
            and len(told) == 2
            and all(half.accepts(part, src) for half, part in zip(both, told, strict=True))
        )

    return accepts
