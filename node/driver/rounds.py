"""Rounds, kept by the local synchroniser (alpha): exactly this round's message of every neighbour.

A round is complete when one message of it has come from every neighbour, so a neighbour is never more than
one round ahead and two rounds of storage are enough. Who lacks a neighbour's message says its own last two
again to that neighbour alone, as one, and asks; the neighbour answers likewise. So a pair in which either
lost something is healed by one exchange, and nobody hears copies that it does not need. That a message is
lost shows at the latest when the neighbour, which waits as well, says in its next heartbeat how many it has
said. What the protocol is sent is the same, bit for bit, under any delay, loss, duplication or order.

On a directed graph the edge i -> j means that i listens to j. The synchroniser needs both directions, so i
answers j with empty messages, pulses, on the private topic ``i/to/j``; contents travel along edges only.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from vicinal.broker import codec
from vicinal.node.driver.pacing import Pacer
from vicinal.node.driver.states import PLAYING
from vicinal.node.driver.timekeeper import Synchroniser
from vicinal.node.protocol.errors import Misaligned

if TYPE_CHECKING:
    from collections.abc import Collection

    from vicinal.broker.codec import Message
    from vicinal.node.driver.agent import Agent
    from vicinal.node.driver.store import StoredState
    from vicinal.node.protocol.part import AgentId


class RoundSynchroniser(Synchroniser):
    """The synchroniser of one agent. See ``Synchroniser``."""

    barrier = True

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        self._pacer = Pacer(agent.id, agent.pace)
        self._now: dict[AgentId, Message] = {}
        self._next: dict[AgentId, Message] = {}
        self._said_at = -math.inf
        self._repeated: dict[AgentId, float] = {}  # to whom, and when
        # In this round:
        self._asked: dict[AgentId, float] = {}  # who was asked, and when; nan if more than once
        self._overdue: set[AgentId] = set()  # who has said this round's message for sure

    @property
    def deadline(self) -> float:
        """When to ask for what is missing unless it comes before."""
        return self._pacer.deadline if self.agent.playing else math.inf

    @property
    def eager(self) -> bool:
        """See ``Synchroniser``: while messages get lost."""
        return self._pacer.deadline < math.inf

    def clear(self) -> None:
        """See ``Synchroniser``."""
        self._now, self._next = {}, {}

    def replay(self, left: StoredState) -> None:
        """See ``Synchroniser``."""
        for payloads in left.log:
            messages = [codec.decode(payload) for payload in payloads]
            self.agent.conversation.replay({message.src: message for message in messages})

    def said(self, now: float) -> None:
        """See ``Synchroniser``."""
        self._said_at = now
        if self._asked or self._overdue:
            self._asked.clear()
            self._overdue.clear()
        self._pacer.begin(now)

    def resume(self, now: float) -> None:
        """See ``Synchroniser``."""
        if self.agent.joined:
            self.again()
            self._pacer.lost(now)
            self._pacer.restart(now)

    def told(self, src: AgentId, words: int) -> None:
        """See ``Synchroniser``."""
        if words > self.agent.round and src not in self._now:
            self._overdue.add(src)
            self._pacer.overtaken(self.agent.clock())

    def take(self, message: Message) -> None:
        """Keep a message of this round or the next, whatever the state: a neighbour may be faster.

        Raises:
            Misaligned: if a neighbour is in another protocol in the same round.
            AgentError: if this agent's own protocol failed.
        """
        agent, src = self.agent, message.src
        round_ = agent.conversation.round
        if message.round == round_:
            slot = self._now
        elif message.round == round_ + 1:
            slot = self._next
        elif message.round < round_:
            return agent.reject("duplicate")
        else:
            agent.reject("ahead")
            if agent.incarnation and agent.playing and agent.may_restart(src):
                # My memory is older than what I said before I lost it: nobody keeps what I would need.
                agent.open_epoch()
            return
        if src in slot:
            return agent.reject("duplicate")
        slot[src] = message
        if message.again:
            self._pacer.lost(agent.clock())
        if slot is self._now:
            if len(slot) == len(agent.peers):
                self.advance()
        else:
            self.told(src, message.round + 1)

    def advance(self) -> None:
        """Go on for as long as rounds are complete."""
        agent = self.agent
        while len(self._now) == len(agent.peers) and agent.state is PLAYING and self._all_accepted():
            now = self._now
            if agent.memory.kept:
                agent.memory.append([now[j].raw for j in agent.peers])
            agent.traffic.hear(now)
            self._now, self._next = self._next, {}
            if not agent.conversation.hear(now):
                return agent.finish()
            agent.speak()
            if agent.memory.kept:
                agent.keep_snapshot()

    def _all_accepted(self) -> bool:
        """Drop what the protocol cannot read; the neighbour's copy of it, resent, may be better."""
        agent, conversation = self.agent, self.agent.conversation
        kind = conversation.kind
        for j, message in self._now.items():
            if message.kind != kind:
                raise Misaligned(
                    f"agent {agent.id}, round {agent.round}: neighbour {j} sent kind {message.kind[:64]!r}, "
                    f"expected {kind!r}"
                )
        accepts = conversation.accepts
        for j in agent.hears:
            if not accepts(self._now[j]):
                if self._now.pop(j).again:
                    conversation.rejections.count_blocking(j, agent.clock())
                agent.reject("body")
        return len(self._now) == len(agent.peers)

    def tick(self, now: float) -> None:
        """Ask those whose message is lost, or may be because others were."""
        missing = self.awaited()
        if not self._overdue.isdisjoint(missing):
            self._pacer.lost(now)
        if not self._pacer.eager:
            return self._pacer.restart(now)  # it was only late
        self._pacer.back_off(now)
        for j in missing:
            self._repeat(j, now, asks=True)

    def asked(self, newest: Message) -> None:
        """See ``Synchroniser``. What is older was said long ago; but one that has been started again may be so
        far behind: it has forgotten what it said, and learns it from what it cannot have the answer to."""
        behind = self.agent.round - newest.round
        if 0 <= behind <= 1 or (behind > 1 and newest.incarnation):
            self._answer(newest.src)

    def answered(self, src: AgentId) -> None:
        """See ``Synchroniser``."""
        if src in self._asked:
            self._pacer.answered(self.agent.clock() - self._asked.pop(src))

    def _repeat(self, j: AgentId, now: float, *, asks: bool) -> None:
        """Say the last two messages again to one neighbour; ask for its own, or answer."""
        agent = self.agent
        self._repeated[j] = now
        topic, payloads = agent.conversation.said_to(j)
        if payloads:
            if asks:
                self._asked[j] = math.nan if j in self._asked else now
            agent.repeat([(topic, codec.encode_again(asks, payloads))] * self._pacer.times)

    def _answer(self, j: AgentId) -> None:
        """Say them to one that asks, unless that was done just now: then they are on their way. Where
        messages get lost what was said first may as well be lost."""
        now, pacer = self.agent.clock(), self._pacer
        repeated = self._repeated.get(j, -math.inf)
        if now - max(self._said_at, repeated) > pacer.answer or (pacer.eager and repeated < self._said_at):
            self._repeat(j, now, asks=False)

    def awaited(self) -> Collection[AgentId]:
        """Those whose message of this round is missing."""
        return [j for j in self.agent.peers if j not in self._now]
