"""Asynchronous mode: each agent steps on its own timer, using each neighbour's newest message.

There is no barrier. At each tick the protocol receives the newest message from every neighbour that has sent
one, even if it is unchanged, and its output is published immediately. The next message replaces a lost one,
and a slow neighbour blocks no other agent. The input depends on timing, so the protocol must tolerate that.
Examples are ``ratio``, ``flow`` and ``flooding`` in ``vicinal.node.consensus``, and best responses that
contract in a maximum norm. Round-based protocols need ``vicinal.node.protocol.in_rounds``.

A neighbour's messages are ordered by epoch, incarnation and tick count.
"""

import math
import random
from collections.abc import Collection, Iterable
from functools import partial
from typing import TYPE_CHECKING

from vicinal.broker import codec
from vicinal.node._driver.states import GONE
from vicinal.node._driver.synchroniser import Synchroniser
from vicinal.node.protocol.in_rounds import needs_every_message

if TYPE_CHECKING:
    from vicinal.broker.codec import Message
    from vicinal.node._driver.agent import AgentDriver
    from vicinal.node._driver.store import StoredState
    from vicinal.node.protocol.agent_config import AgentId

# Relative jitter of the tick period, which desynchronises agents that started together.
JITTER = 0.2
# A finished agent resends its last message to neighbours that are still running. It waits at least this
# fraction of its step interval between two resends.
MIN_RESEND_INTERVAL_FRACTION = 0.5


class TickSynchroniser(Synchroniser):
    """A synchroniser for asynchronous mode, which advances the protocol on a timer without waiting for
    neighbours.

    Args:
        agent: the agent's driver.
        period: seconds between two ticks, > 0. Each interval varies by ``JITTER``, seeded by the agent's id.
    """

    barrier = False

    def __init__(self, agent: AgentDriver, period: float) -> None:
        super().__init__(agent)
        if not 0.0 < period < math.inf:
            raise ValueError(f"agent {agent.id}: expected a tick > 0 s, got {period}")
        self._period = period
        self._jitter = random.Random(agent.id)
        self._newest: dict[AgentId, Message] = {}
        self._unlogged: set[AgentId] = set()  # neighbours whose newest message is not logged yet
        self._gone: tuple[AgentId, ...] = ()  # neighbours excluded since the last tick
        self._answered: dict[AgentId, float] = {}  # neighbour -> when the last message was resent to it
        self._deadline = math.inf

    @property
    def deadline(self) -> float:
        """The time of the next tick."""
        return self._deadline

    def clear_buffered_messages(self) -> None:
        """Discard the neighbours' buffered messages when a new computation begins."""
        self._newest = {}
        self._unlogged = set()
        self._gone = ()

    def replay_log(self, stored: StoredState) -> None:
        """Restore the protocol after a restart by replaying the saved message log. Each log entry holds the
        messages that were new at one tick.
        """
        self._note(stored.newest)
        for number, (gone, *payloads) in enumerate(stored.log, 1):
            self._note(payloads)
            if lost := codec.unpack(gone):
                self.agent.disconnect_neighbours(dict.fromkeys(lost, "was absent before the restart"))
                self.drop_neighbours(lost)
            self.agent.protocol_instance.replay_step(self._newest, lost)
            self.agent.on_replay(number, len(stored.log))
        self._gone = ()

    def _note(self, payloads: Iterable[bytes]) -> None:
        for message in map(codec.decode_checked, payloads):
            self._newest[message.src] = message

    def drop_neighbours(self, names: tuple[AgentId, ...]) -> None:
        """Discard these neighbours' messages, and tell the protocol at the next tick that they are gone."""
        self._gone = tuple(sorted({*self._gone, *names}))
        for j in names:
            self._newest.pop(j, None)
            self._unlogged.discard(j)

    def add_state_to_snapshot(self, saved: StoredState) -> None:
        """Add each neighbour's newest message to a crash-recovery snapshot. The message log cannot supply
        these messages, because it holds only those that arrive after the snapshot.
        """
        saved.newest = tuple(self._newest[j].raw for j in sorted(self._newest))

    def record_message_sent(self, now: float) -> None:
        """Schedule the next tick when the agent sends a message."""
        if not self.agent.round:
            # Validate the messages that arrived before the protocol provided its first validator.
            for j in [j for j, message in self._newest.items() if not self._is_valid_message(message)]:
                del self._newest[j]
                self._unlogged.discard(j)
                self.agent.count_dropped_message("body")
        self._schedule_next_tick(now)

    def resend_after_interruption(self, now: float) -> None:
        """Schedule the next tick and resend the agent's last message, after a restart or reconnection."""
        if self.agent.has_joined:
            self._schedule_next_tick(now)
            self.retransmit_needed_messages()

    def record_protocol_finished(self, now: float) -> None:
        """Keep ticking after the protocol has returned, so that its last message is resent to the
        neighbours.
        """
        self._schedule_next_tick(now)

    def receive_message(self, message: Message) -> None:
        """Replace a neighbour's stored message if the new message is newer and valid."""
        agent, src = self.agent, message.src
        previous = self._newest.get(src)
        if previous is not None:
            if message.incarnation > previous.incarnation:
                if message.since < previous.round and not agent.rejoins:
                    # The neighbour restarted from an outdated state and would contradict its earlier
                    # messages, so start the computation over.
                    return agent.open_epoch() if agent.admit_restart_request(src) else None
            elif message.round <= previous.round:
                return agent.count_dropped_message(
                    "duplicate" if message.round == previous.round else "overtaken"
                )
        if not self._is_valid_message(message):
            # An agent that needs every neighbour's message stalls if a neighbour keeps sending invalid ones,
            # so count the rejections. Do not count them after this agent has restarted: if its state was only
            # partly saved, it rejects valid messages until the computation starts over.
            blocks = needs_every_message(agent.protocol_instance.message_kind)
            if blocks and agent.is_running and not agent.incarnation:
                agent.protocol_instance.rejections.count_blocking_rejection(src, agent.clock())
            return agent.count_dropped_message("body")
        self._newest[src] = message
        self._unlogged.add(src)
        traffic = agent.traffic
        traffic.received += 1
        traffic.heard_from[src] += 1
        traffic.received_bytes += len(message.raw)
        if agent.state is GONE and src not in agent.neighbours.done:
            self._resend_final_message(src)

    def _resend_final_message(self, src: AgentId) -> None:
        """Resend the final message, at a limited rate, to a neighbour that is still running.

        Receivers drop repeats as duplicates, so replies cannot loop.
        """
        agent, now = self.agent, self.agent.clock()
        if now - self._answered.get(src, -math.inf) >= MIN_RESEND_INTERVAL_FRACTION * self._period:
            self._answered[src] = now
            topic, payloads = agent.protocol_instance.retransmission_for(src)
            agent.retransmit([(topic, payload) for payload in payloads])

    def _is_valid_message(self, message: Message) -> bool:
        is_in_neighbour = message.src in self.agent.in_neighbours
        return self.agent.protocol_instance.accepts(message, heard=is_in_neighbour)

    def advance(self) -> None:
        """Do nothing, since the protocol advances only at ticks."""

    def tick(self, now: float) -> None:
        """Step the protocol and publish its output, or resend the last message if it has finished."""
        agent = self.agent
        self._schedule_next_tick(now)
        if not agent.is_running:
            return self.retransmit_needed_messages()
        if agent.protocol_instance.is_busy:
            return None
        gone, self._gone = self._gone, ()
        if agent.recovery_storage:
            new_payloads = [self._newest[j].raw for j in sorted(self._unlogged)]
            agent.recovery_storage.log_messages([codec.pack(gone), *new_payloads])
        self._unlogged = set()
        complete_step = partial(self._complete_step, gone)
        if agent.begin_step(self._newest, gone, complete_step):
            complete_step()

    def _complete_step(self, gone: tuple[AgentId, ...]) -> None:
        agent = self.agent
        if not agent.protocol_instance.step(self._newest, gone):
            return agent.finish()
        agent.publish_current_message()
        if agent.recovery_storage:
            agent.save_snapshot_if_due()

    def _schedule_next_tick(self, now: float) -> None:
        self._deadline = now + self._period * (1.0 + JITTER * self._jitter.uniform(-1.0, 1.0))

    def awaited_neighbours(self) -> Collection[AgentId]:
        """Return the neighbours that are suspected or have not sent a message yet."""
        suspects = self.agent.neighbours.suspected_neighbours()
        return [j for j in self.agent.peers if j not in self._newest or j in suspects]
