"""A running protocol instance: its current round and its messages of the last two rounds."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from vicinal.broker import codec, topics
from vicinal.node._driver.rejections import RejectionLog
from vicinal.node._driver.store import ENTRY_LIMIT, StoredState
from vicinal.node.protocol import Factory, Heard, Protocol, Say
from vicinal.node.protocol._user_code import format_user_error_location
from vicinal.node.protocol._validation import describe_rejection
from vicinal.node.protocol.errors import AgentError, ComponentTooSmall

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.broker.codec import Message
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId

Outgoing = list[tuple[str, bytes]]
# The magnitude above which a received number is suspicious. Honest agents report divergence before their
# numbers grow this large (``vicinal.mechanisms.game.play.DIVERGED``). If the protocol fails, the error
# message mentions such a number as a possible cause.
SUSPICIOUS_MAGNITUDE = 1e100
# A received message of more than this many bytes may be too large to forward. If the protocol fails, the
# error names such a message as a possible cause.
SUSPICIOUS_MESSAGE_BYTES = codec.SIZE_LIMIT // 4


class LinkTopics:
    """The mapping from an agent's outgoing messages to MQTT topics.

    Args:
        part: the agent's configuration.
        incarnation: the sender's incarnation number.
        since: the round of the current epoch in which this incarnation started.
        exclusive: whether to send to each neighbour separately, so that excluded subscribers receive nothing.
    Attributes:
        hears: the in-neighbours, ascending.
        peers: the neighbours in either direction, ascending.
    """

    def __init__(
        self, part: AgentConfig, incarnation: int, since: int = 0, *, exclusive: bool = False
    ) -> None:
        self._exclusive = exclusive
        self.hears = tuple(sorted(part.hears))
        self.peers = tuple(sorted({*part.hears, *part.heard_by}))
        self._listeners = frozenset(part.heard_by)
        self._pulsed = tuple(j for j in self.hears if j not in self._listeners)
        self._to = {j: topics.to(part.run, part.agent, j) for j in self.peers}
        self._say = topics.say(part.run, part.agent)
        self._prefix = codec.Prefix(part.voice, part.agent, incarnation, since)

    def direct_topic(self, j: AgentId) -> str:
        """Return the topic for direct messages to neighbour j."""
        return self._to[j]

    def encode_outgoing(self, say: Say, epoch: int, round_: int) -> Outgoing:
        """Encode the agent's messages for one round as (topic, payload) pairs. Normally all out-neighbours
        share one broadcast. Each neighbour gets its own payload instead if the agent sends a direct
        message to an out-neighbour, or has excluded a neighbour from the computation.
        """
        encode, prefix, kind, to = codec.encode, self._prefix, say.kind, say.to
        if self._exclusive or (to and not self._listeners.isdisjoint(to)):
            messages = []
            for j in self.peers:
                body = say.body if j in self._listeners else None
                messages.append((self._to[j], encode(prefix, epoch, round_, kind, body, to.get(j))))
            return messages
        messages = [(self._say, encode(prefix, epoch, round_, kind, say.body))] if self._listeners else []
        for j in self._pulsed:
            messages.append((self._to[j], encode(prefix, epoch, round_, kind, None, to.get(j))))
        return messages


class ProtocolInstance:
    """A running protocol. It tracks rounds and encodes messages, but does not publish them.

    Args:
        agent: the agent's id, for error messages.
        links: the topics for outgoing messages.
        factory: creates the generator.
        epoch: the epoch number.
        left: the stored state to resume from, or None for a fresh start. The caller replays its log.
        free: whether the agent runs asynchronously. It then keeps one message for retransmission instead of
            two, and also accepts direct messages from out-neighbours.
    Attributes:
        round: the current round, from 0.
        saying: the message of the current round; None before the protocol has started.
        result: the protocol's return value.
        finished: whether the protocol has ended.
        stranded: the reason for ending without a result because too few agents remain, or None.
        rejections: the messages that the protocol's validators have rejected.
        kept: the messages kept for retransmission, newest last.
        replayed: the number of rounds replayed during recovery.
        remade: (round, measurements) for the replayed rounds.
    """

    def __init__(
        self,
        agent: AgentId,
        links: LinkTopics,
        factory: Factory,
        epoch: int,
        left: StoredState | None = None,
        *,
        free: bool = False,
    ) -> None:
        self.epoch, self.round, self.replayed = epoch, 0, 0
        self.saying: Say | None = None
        self.result: Any = None
        self.finished = False
        self.stranded: str | None = None
        self.rejections = RejectionLog()
        self.kept: list[Outgoing] = []
        self.remade: list[tuple[int, Mapping[str, float]]] = []
        self._agent, self._links, self._keeps = agent, links, 1 if free else 2
        self._told_by = links.peers if free else links.hears
        self._previous: Say | None = None
        self._saved_round = 0
        snapshot = None if left is None or left.snapshot is None else codec.unpack(left.snapshot, ENTRY_LIMIT)
        self._protocol: Protocol = factory(snapshot)
        if left is not None:
            self._restore(left)

    @property
    def current_measurements(self) -> tuple[int, Mapping[str, float]] | None:
        """The measurements that the protocol attached to its current message, as (round measured, values).
        None if it attached none.
        """
        if self.saying is None or self.saying.record is None:
            return None
        return max(self.round - 1, 0), self.saying.record

    @property
    def rounds_sent(self) -> int:
        """The number of rounds in which the protocol has sent a message."""
        return 0 if self.saying is None else self.round + 1

    @property
    def message_kind(self) -> str:
        """The name of the protocol or phase that sent the current message; empty before the first message."""
        return self.saying.kind if self.saying is not None else ""

    def switch_neighbours(self, links: LinkTopics) -> None:
        """Switch to a different set of neighbours."""
        self._links, self._told_by = links, links.peers if self._keeps == 1 else links.hears

    def update_message_headers(self, links: LinkTopics) -> None:
        """Update the headers of the messages kept for retransmission. Call this when the agent's incarnation
        (restart) number changes. ``links`` supplies the new header.
        """
        self.switch_neighbours(links)
        said = [(self._previous, self.round - 1), (self.saying, self.round)][-self._keeps :]
        self.kept = [
            links.encode_outgoing(say, self.epoch, round_) for say, round_ in said if say is not None
        ]

    def step(self, messages: Mapping[AgentId, Message] | None, gone: tuple[AgentId, ...] = ()) -> bool:
        """Advance the protocol by one step.

        Args:
            messages: neighbour -> its message, for the neighbours that have sent one. None starts the
                protocol.
            gone: the neighbours that have been excluded since the last step.
        Returns:
            True if the protocol yielded a message, False if it finished.
        Raises:
            AgentError: wrapping any error from the protocol, with the agent and round.
        """
        said: Mapping[AgentId, Message] = {}
        try:
            if messages is None:
                say = next(self._protocol)
            else:
                said, bodies, told = messages, {}, {}
                # Use plain loops: a comprehension costs a function call, which is slow just after the process
                # wakes up.
                for j in self._links.hears:
                    if j in messages:
                        bodies[j] = messages[j].body
                for j in self._told_by:
                    if j in messages and (own := messages[j].told) is not None:
                        told[j] = own
                say = self._protocol.send(Heard(bodies, told, gone))
                self.round += 1
        except StopIteration as stop:
            self.result, self.finished = stop.value, True
            return False
        except ComponentTooSmall as few:
            self.stranded, self.finished = f"agent {self._agent}: {few}", True
            return False
        except Exception as error:
            raise self._wrap_protocol_error(error, said) from error
        try:
            outgoing = self._links.encode_outgoing(say, self.epoch, self.round)
        except (TypeError, ValueError) as error:
            raise self._wrap_protocol_error(error, said) from error
        self._previous, self.saying = self.saying, say
        self.kept = [self.kept[-1], outgoing] if self.kept and self._keeps > 1 else [outgoing]
        return True

    def replay_step(self, messages: Mapping[AgentId, Message], gone: tuple[AgentId, ...] = ()) -> None:
        """Advance the protocol by one step, using messages that the agent logged before it restarted."""
        if self.step(messages, gone):
            self._remake()
        self.replayed += 1

    def accepts(self, message: Message, *, heard: bool = True) -> bool:
        """Return whether a message passes the protocol's validators, and log it if not.

        With ``heard=False`` the sender is not an in-neighbour, and only its direct message is checked.

        Raises:
            AgentError: if a validator raises.
        """
        say = self.saying
        if say is None:
            return True
        src = message.src
        reason = describe_rejection(say, self._agent, self.round, src, message.body) if heard else None
        if reason is None and message.told is not None:
            reason = describe_rejection(say, self._agent, self.round, src, message.told, direct=True)
        if reason is not None:
            self.rejections.latest[src] = reason
        elif self.rejections.latest:
            self.rejections.clear(src)
        return reason is None

    def _wrap_protocol_error(
        self, error: Exception, said: Mapping[AgentId, Message] | None = None
    ) -> AgentError:
        """Wrap a protocol's error in an AgentError that names the agent and the round.

        The text also names neighbours whose huge numbers or long messages may have caused the error.
        """
        if isinstance(error, AgentError):
            return error
        text = (
            f"agent {self._agent}, round {self.round} ({self.message_kind}): {type(error).__name__}: {error}"
        )
        text += format_user_error_location(error)
        # If one driver runs several agents, the exception's notes name the agent that failed.
        if notes := getattr(error, "__notes__", ()):
            text += f" ({'; '.join(notes)})"
        largest = {
            j: codec.largest_magnitude((message.body, message.told)) for j, message in (said or {}).items()
        }
        why = [f"{j} sent {size:.3g}" for j, size in sorted(largest.items()) if size > SUSPICIOUS_MAGNITUDE]
        if isinstance(error, ValueError) and said:
            lengths = {j: len(message.raw) for j, message in sorted(said.items())}
            why += [
                f"{j} sent {length} bytes"
                for j, length in lengths.items()
                if length > SUSPICIOUS_MESSAGE_BYTES
            ]
        return AgentError(f"{text}; {', '.join(why[:3])}" if why else text)

    def retransmission_for(self, j: AgentId) -> tuple[str, list[bytes]]:
        """Return neighbour j's direct topic and the payloads to retransmit on it, oldest first."""
        topic = self._links.direct_topic(j)
        # Use the payload addressed to j if there is one, and the broadcast otherwise.
        return topic, [dict(outgoing).get(topic, outgoing[0][1]) for outgoing in self.kept if outgoing]

    def snapshot(self, every: int) -> StoredState | None:
        """Return the protocol's state for crash recovery. Return None if the protocol offers no snapshot, or
        if fewer than ``every`` rounds have passed since the last one.

        A snapshot that passed through ``yield from`` is ignored because it lacks the calling generators'
        variables. Recovery from the log alone is equally correct.
        """
        say, previous = self.saying, self._previous
        if (
            say is None
            or say.snapshot is None
            or self.round - self._saved_round < every
            or getattr(self._protocol, "gi_yieldfrom", None) is not None
        ):
            return None
        self._saved_round = self.round
        needed = previous is not None and self._keeps > 1
        words = codec.pack((previous.kind, previous.body, dict(previous.to))) if needed and previous else None
        try:
            return StoredState(self.epoch, self.round, codec.pack(say.snapshot), words)
        except TypeError as error:
            raise self._wrap_protocol_error(error) from error

    def close(self) -> None:
        """End the protocol."""
        self._protocol.close()

    def _restore(self, left: StoredState) -> None:
        self.round = self._saved_round = left.round
        if left.previous is not None:
            kind, body, to = codec.unpack(left.previous, ENTRY_LIMIT)
            self._previous = Say(body, to=to, kind=kind)
            self.kept = [self._links.encode_outgoing(self._previous, self.epoch, self.round - 1)]
        self.step(None)
        # Without a snapshot, crash recovery reruns the protocol from its beginning, so its first measurement
        # must be recorded again. With a snapshot, that measurement was saved before the crash.
        if left.snapshot is None:
            self._remake()

    def _remake(self) -> None:
        if (measured := self.current_measurements) is not None:
            self.remade.append(measured)
