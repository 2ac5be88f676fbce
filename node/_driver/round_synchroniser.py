"""The alpha synchroniser, which gives a protocol exactly one message per neighbour and round.

A round completes when every neighbour's message has arrived. A neighbour is thus at most one round ahead, and
two rounds of buffering suffice. To request a missing message, an agent sends its own last two messages
directly to that neighbour, which replies likewise. One exchange repairs losses in both directions, and other
agents receive no duplicates. A loss is detected at the latest by the message count in the neighbour's next
heartbeat. The protocol's input is identical under any delay, loss, duplication or reordering.

On a directed graph, the edge i -> j means that i receives from j. The synchroniser needs both directions, so
i sends empty messages (pulses) on the topic ``i/to/j``. Protocol data travels only along edges.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from vicinal.broker import codec
from vicinal.node._driver.retransmission_timer import RetransmissionTimer
from vicinal.node._driver.states import PLAYING
from vicinal.node._driver.synchroniser import Synchroniser
from vicinal.node.protocol.errors import ProtocolMisaligned

if TYPE_CHECKING:
    from collections.abc import Collection

    from vicinal.broker.codec import Message
    from vicinal.node._driver.agent import AgentDriver
    from vicinal.node._driver.store import StoredState
    from vicinal.node.protocol.agent_config import AgentId


class RoundSynchroniser(Synchroniser):
    """A synchroniser that advances an agent's protocol once every neighbour's message for the round has
    arrived.
    """

    barrier = True

    def __init__(self, agent: AgentDriver) -> None:
        super().__init__(agent)
        self._pacer = RetransmissionTimer(agent.id, agent.pace)
        self._now: dict[AgentId, Message] = {}
        self._next: dict[AgentId, Message] = {}
        self._said_at = -math.inf
        # This field maps each neighbour to the time of this agent's last retransmission to it.
        self._repeated: dict[AgentId, float] = {}
        # This field maps each neighbour to the time at which this agent asked it to retransmit. The time is
        # NaN if the agent asked more than once. Both this field and `_overdue` are reset in every round.
        self._asked: dict[AgentId, float] = {}
        # Neighbours whose message for this round was sent but has not arrived.
        self._overdue: set[AgentId] = set()

    @property
    def deadline(self) -> float:
        """The time at which missing messages are requested."""
        return self._pacer.deadline if self.agent.is_running else math.inf

    @property
    def needs_precise_timer(self) -> bool:
        """Whether the retransmission timer is running."""
        return self._pacer.deadline < math.inf

    def clear_buffered_messages(self) -> None:
        """Discard the buffered messages of the current and the next round."""
        self._now, self._next = {}, {}

    def replay_log(self, left: StoredState) -> None:
        """Feed the rounds logged before a restart to the protocol, without publishing its output."""
        for payloads in left.log:
            messages = [codec.decode(payload) for payload in payloads]
            self.agent.conversation.replay_step({message.src: message for message in messages})

    def record_message_sent(self, now: float) -> None:
        """Record that the agent is sending a new round's message, and reset the retransmission timer."""
        self._said_at = now
        if self._asked or self._overdue:
            self._asked.clear()
            self._overdue.clear()
        self._pacer.begin_round(now)

    def resend_after_interruption(self, now: float) -> None:
        """Retransmit the agent's latest messages after a restart or reconnection, since they may have been
        lost.
        """
        if self.agent.has_joined:
            self.retransmit_needed_messages()
            self._pacer.record_loss(now)
            self._pacer.reset_after_send(now)

    def handle_sent_count(self, src: AgentId, words: int) -> None:
        """Detect a lost message from a neighbour's report of how many messages it has sent (``words``). If
        its message for this round was sent but has not arrived, schedule a retransmission request.
        """
        if words > self.agent.round and src not in self._now:
            self._overdue.add(src)
            self._pacer.schedule_after_gap(self.agent.clock())

    def receive_message(self, message: Message) -> None:
        """Buffer a message of this round or the next. A fast neighbour may send before this agent starts.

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
            return agent.count_dropped_message("duplicate")
        else:
            agent.count_dropped_message("ahead")
            if agent.incarnation and agent.is_running and agent.admit_restart_request(src):
                # This agent restarted from an outdated state, and its neighbours no longer hold the messages
                # that it needs to catch up. Restart the computation.
                agent.open_epoch()
            return
        if src in slot:
            return agent.count_dropped_message("duplicate")
        slot[src] = message
        if message.again:
            self._pacer.record_loss(agent.clock())
        if slot is self._now:
            if len(slot) == len(agent.peers):
                self.advance()
        else:
            self.handle_sent_count(src, message.round + 1)

    def advance(self) -> None:
        """Step the protocol for as long as a complete round of messages is available."""
        agent = self.agent
        while (
            len(self._now) == len(agent.peers) and agent.state is PLAYING and self._validate_round_messages()
        ):
            now = self._now
            if agent.memory.kept:
                agent.memory.log_messages([now[j].raw for j in agent.peers])
            agent.traffic.count_received(now)
            self._now, self._next = self._next, {}
            if not agent.conversation.step(now):
                return agent.finish()
            agent.publish_current_message()
            if agent.memory.kept:
                agent.save_snapshot_if_due()

    def _validate_round_messages(self) -> bool:
        """Drop this round's invalid messages, and return whether a message from every neighbour remains.

        A dropped message may be a forgery, so the agent waits for the neighbour's retransmission.
        """
        agent, conversation = self.agent, self.agent.conversation
        kind = conversation.message_kind
        for j, message in self._now.items():
            if message.kind != kind:
                raise ProtocolMisaligned(
                    f"agent {agent.id}, round {agent.round}: neighbour {j} sent kind {message.kind[:64]!r}, "
                    f"expected {kind!r}"
                )
        accepts = conversation.accepts
        for j in agent.hears:
            if not accepts(self._now[j]):
                if self._now.pop(j).again:
                    conversation.rejections.count_blocking_rejection(j, agent.clock())
                agent.count_dropped_message("body")
        return len(self._now) == len(agent.peers)

    def tick(self, now: float) -> None:
        """Request the missing messages if there is evidence of loss."""
        missing = self.awaited_neighbours()
        if not self._overdue.isdisjoint(missing):
            self._pacer.record_loss(now)
        if not self._pacer.has_recent_loss:
            # There is no evidence of loss, so assume that the missing messages are only late.
            return self._pacer.reset_after_send(now)
        self._pacer.back_off(now)
        for j in missing:
            self._retransmit_to(j, now, asks=True)

    def handle_retransmit_request(self, newest: Message) -> None:
        """Answer a retransmission request for the current or the previous round.

        Older requests are stale, unless the neighbour has restarted. The reply then shows that neighbour that
        its restored state is outdated.
        """
        behind = self.agent.round - newest.round
        if 0 <= behind <= 1 or (behind > 1 and newest.incarnation):
            self._answer_retransmit_request(newest.src)

    def record_retransmit_answer(self, src: AgentId) -> None:
        """Update the round-trip estimate when a neighbour answers a retransmission request."""
        if src in self._asked:
            self._pacer.record_round_trip(self.agent.clock() - self._asked.pop(src))

    def _retransmit_to(self, j: AgentId, now: float, *, asks: bool) -> None:
        """Retransmit this agent's last two messages to neighbour ``j``. If ``asks`` is true, also request
        that the neighbour retransmit its own.
        """
        agent = self.agent
        self._repeated[j] = now
        topic, payloads = agent.conversation.retransmission_for(j)
        if payloads:
            if asks:
                self._asked[j] = math.nan if j in self._asked else now
            agent.retransmit(
                [(topic, codec.encode_retransmission(asks, payloads))] * self._pacer.copies_to_send
            )

    def _answer_retransmit_request(self, j: AgentId) -> None:
        """Answer a neighbour's retransmission request, unless the messages were sent so recently that they
        may still be in transit.

        After recent losses the first request is always answered, since the original may be lost too.
        """
        now, pacer = self.agent.clock(), self._pacer
        repeated = self._repeated.get(j, -math.inf)
        if now - max(self._said_at, repeated) > pacer.answer or (
            pacer.has_recent_loss and repeated < self._said_at
        ):
            self._retransmit_to(j, now, asks=False)

    def awaited_neighbours(self) -> Collection[AgentId]:
        """Return the neighbours whose message for this round is missing."""
        return [j for j in self.agent.peers if j not in self._now]
