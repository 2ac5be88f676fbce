"""One computation of one protocol: what round it is in, and what was said in it and in the round before."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from vicinal.broker import codec, topics
from vicinal.node.driver._rejections import RejectionLog
from vicinal.node.driver.store import ENTRY_LIMIT, StoredState
from vicinal.node.protocol import Factory, Heard, Protocol, Say
from vicinal.node.protocol._validation import find_rejection
from vicinal.node.protocol.errors import AgentError, TooFew

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.broker.codec import Message
    from vicinal.node.protocol.part import AgentConfig, AgentId

Outgoing = list[tuple[str, bytes]]
# No agent that plays says a larger number: it gives up before (``vicinal.mechanisms.game.play.DIVERGED``).
HUGE = 1e100
# Of messages: one that passes on what it has heard may become too long itself.
LONG = codec.SIZE_LIMIT // 4


class LinkTopics:
    """The topics of one agent's links, and how its words are spread over them.

    Args:
        part: id, run and neighbours.
        incarnation: the life that speaks.
        since: the round of the present epoch in which it began.
        exclusive: whether somebody may listen who is not to hear: words then go to each neighbour alone.

    Attributes:
        hears: the agents it listens to, ascending.
        peers: these and the agents that listen to it, ascending.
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

    def private(self, j: AgentId) -> str:
        """The topic that only j reads."""
        return self._to[j]

    def outgoing(self, say: Say, epoch: int, round_: int) -> Outgoing:
        """A round's messages: one broadcast, or one a neighbour if listeners are told something private."""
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
    """A protocol under way. Knows rounds and words; publishes nothing.

    Args:
        agent: whose it is, for errors.
        links: where words go.
        factory: makes the protocol.
        epoch: which computation of the run this is.
        left: what a store gave back, to go on from there; None: from the start. What was heard since is to
            be replayed.
        free: whether neighbours need the last message only, and those it does not listen to may tell it
            something; in rounds they need the last two.

    Attributes:
        round: the current round, from 0.
        saying: what is said in it; None before the protocol has started.
        result: what the protocol returned.
        finished: whether it has.
        stranded: why it ended without a result, because too few agents are left; None otherwise.
        kept: the messages that neighbours may still need, newest last.
        replayed: rounds gone through again on the way here.
        remade: what was measured in these rounds: (round, measurements).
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
    def measured(self) -> tuple[int, Mapping[str, float]] | None:
        """The measurements that came with what is being said, and the round they are of."""
        if self.saying is None or self.saying.record is None:
            return None
        return max(self.round - 1, 0), self.saying.record

    @property
    def words(self) -> int:
        """How many messages have been said."""
        return 0 if self.saying is None else self.round + 1

    @property
    def kind(self) -> str:
        """Which protocol is being spoken."""
        return self.saying.kind if self.saying is not None else ""

    def relink(self, links: LinkTopics) -> None:
        """From now on speak to, and hear, others."""
        self._links, self._told_by = links, links.peers if self._keeps == 1 else links.hears

    def renew(self, links: LinkTopics) -> None:
        """Speak in another life, and have what neighbours may still need in its name."""
        self.relink(links)
        said = [(self._previous, self.round - 1), (self.saying, self.round)][-self._keeps :]
        self.kept = [links.outgoing(say, self.epoch, round_) for say, round_ in said if say is not None]

    def hear(self, messages: Mapping[AgentId, Message] | None, gone: tuple[AgentId, ...] = ()) -> bool:
        """Let the protocol go on; None starts it.

        Args:
            messages: neighbour -> its message; one that is missing has not been heard.
            gone: neighbours that are no longer there.
        Returns:
            Whether it said something; otherwise it has finished.
        Raises:
            AgentError: whatever the protocol raised, with agent and round.
        """
        said: Mapping[AgentId, Message] = {}
        try:
            if messages is None:
                say = next(self._protocol)
            else:
                said, bodies, told = messages, {}, {}
                # A comprehension would be a call, and calls are dear in a process that has just woken up.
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
        except TooFew as few:
            self.stranded, self.finished = f"agent {self._agent}: {few}", True
            return False
        except Exception as error:
            raise self._failed(error, said) from error
        try:
            outgoing = self._links.outgoing(say, self.epoch, self.round)
        except (TypeError, ValueError) as error:
            raise self._failed(error, said) from error
        self._previous, self.saying = self.saying, say
        self.kept = [self.kept[-1], outgoing] if self.kept and self._keeps > 1 else [outgoing]
        return True

    def replay(self, messages: Mapping[AgentId, Message], gone: tuple[AgentId, ...] = ()) -> None:
        """Hear again what a former life has heard."""
        if self.hear(messages, gone):
            self._remake()
        self.replayed += 1

    def accepts(self, message: Message, *, heard: bool = True) -> bool:
        """Whether the protocol can read a message, of an agent that it listens to unless not ``heard``."""
        say = self.saying
        if say is None:
            return True
        src = message.src
        reason = find_rejection(say, self._agent, self.round, src, message.body) if heard else None
        if reason is None and message.told is not None:
            reason = find_rejection(say, self._agent, self.round, src, message.told, direct=True)
        if reason is not None:
            self.rejections.latest[src] = reason
        elif self.rejections.latest:
            self.rejections.clear(src)
        return reason is None

    def _failed(self, error: Exception, said: Mapping[AgentId, Message] | None = None) -> AgentError:
        """The protocol is the user's code: whatever it raises or says wrongly ends this agent, named; so is
        a neighbour that has just said what explains it, a number or a length."""
        if isinstance(error, AgentError):
            return error
        text = f"agent {self._agent}, round {self.round} ({self.kind}): {type(error).__name__}: {error}"
        if notes := getattr(error, "__notes__", ()):  # of several agents that are played as one, which it was
            text += f" ({'; '.join(notes)})"
        largest = {j: codec.largest((message.body, message.told)) for j, message in (said or {}).items()}
        why = [f"{j} sent {size:.3g}" for j, size in sorted(largest.items()) if size > HUGE]
        if isinstance(error, ValueError) and said:
            lengths = {j: len(message.raw) for j, message in sorted(said.items())}
            why += [f"{j} sent {length} bytes" for j, length in lengths.items() if length > LONG]
        return AgentError(f"{text}; {', '.join(why[:3])}" if why else text)

    def said_to(self, j: AgentId) -> tuple[str, list[bytes]]:
        """(the topic that one neighbour alone reads, what it may still need to read there, oldest first)."""
        topic = self._links.private(j)
        # A broadcast's payload is what it would have read; whoever does not listen has messages of its own.
        return topic, [dict(outgoing).get(topic, outgoing[0][1]) for outgoing in self.kept if outgoing]

    def snapshot(self, every: int) -> StoredState | None:
        """What a store needs to resume here, if so many rounds have passed since the last one.

        Only a snapshot of the outermost generator describes everything; one that came up through ``yield
        from`` leaves out the variables of its callers, and without any the log alone is as correct.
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
            raise self._failed(error) from error

    def close(self) -> None:
        """End the protocol."""
        self._protocol.close()

    def _restore(self, left: StoredState) -> None:
        self.round = self._saved_round = left.round
        if left.previous is not None:
            kind, body, to = codec.unpack(left.previous, ENTRY_LIMIT)
            self._previous = Say(body, to=to, kind=kind)
            self.kept = [self._links.outgoing(self._previous, self.epoch, self.round - 1)]
        self.hear(None)
        if left.snapshot is None:  # with one, this was measured before it was taken
            self._remake()

    def _remake(self) -> None:
        if (measured := self.measured) is not None:
            self.remade.append(measured)
