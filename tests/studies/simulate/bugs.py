"""Variants of ``AgentDriver``, the driver that runs a protocol over the network, with deliberate and
realistic bugs. The simulator must detect each bug.
"""

from dataclasses import replace
from functools import partial

from vicinal.node._driver.agent import AgentDriver
from vicinal.node._driver.membership import MembershipHandler
from vicinal.node._driver.round_synchroniser import RoundSynchroniser
from vicinal.node._driver.states import JOINING, LINGERING
from vicinal.node._driver.tick_synchroniser import TickSynchroniser


class WrappedRetransmissions(RoundSynchroniser):
    """A synchroniser that sends its requests and answers through ``retransmit(send, neighbour)``."""

    def _request_message(self, j, now):
        self.retransmit(partial(super()._request_message, j, now), j)

    def _answer_retransmit_request(self, j, behind):
        self.retransmit(partial(super()._answer_retransmit_request, j, behind), j)


class OneRound(AgentDriver):
    """A faulty agent that keeps only its latest round's messages, so it cannot retransmit earlier ones to a
    lagging neighbour.
    """

    class Keeper(WrappedRetransmissions):
        def retransmit(self, send, neighbour):
            protocol_instance = self.agent.protocol_instance
            protocol_instance.recent_messages = protocol_instance.recent_messages[-1:]
            send()

    def create_synchroniser(self):
        return self.Keeper(self)


class AcknowledgesReceipt(AgentDriver):
    """A faulty agent that never retransmits a message once it was delivered, even if the receiver then lost
    the message in a crash.
    """

    delivered: set = set()  # noqa: RUF012 - deliberately shared by all agents of the run

    class Keeper(WrappedRetransmissions):
        def retransmit(self, send, neighbour):
            agent = self.agent
            kept, newest = agent.protocol_instance.recent_messages, agent.round
            agent.protocol_instance.recent_messages = [
                outgoing
                for round_, outgoing in zip(range(newest - len(kept) + 1, newest + 1), kept, strict=True)
                if (agent.id, neighbour, agent.epoch, round_) not in agent.delivered
            ]
            send()
            agent.protocol_instance.recent_messages = kept

    def create_synchroniser(self):
        return self.Keeper(self)

    def receive(self, message):
        self.delivered.add((message.src, self.id, message.epoch, message.round))
        super().receive(message)


class StoreWrapper:
    """A wrapper that delegates every call to an agent's state store. Subclasses override methods to
    add bugs.
    """

    def __init__(self, store):
        self.store = store

    def load(self):
        return self.store.load()

    def begin(self, incarnation):
        self.store.begin(incarnation)

    def reset(self, saved):
        self.store.reset(saved)

    def append(self, heard):
        self.store.append(heard)


class ForgetsPrevious(AgentDriver):
    """A faulty agent that restores its latest messages after a crash, but not those of the previous round."""

    class Store(StoreWrapper):
        def load(self):
            life, left = super().load()
            return life, replace(left, previous=None) if left is not None else None

    def __init__(self, *args, store=None, **how):
        super().__init__(*args, store=store and self.Store(store), **how)


class MixesEpochs(AgentDriver):
    """A faulty agent that accepts messages from before a restart of the computation (from an earlier epoch)
    as current.
    """

    def receive(self, message):
        super().receive(replace(message, epoch=self.epoch) if message.epoch < self.epoch else message)


class SendsBeforeSaving(AgentDriver):
    """A faulty agent that sends messages before it has saved the state that they depend on."""

    class Store(StoreWrapper):
        def __init__(self, store):
            super().__init__(store)
            self.waiting = None

        def later(self, action):
            waiting, self.waiting = self.waiting, action
            if waiting is not None:
                waiting()

        def begin(self, incarnation):
            self.later(lambda: self.store.begin(incarnation))

        def reset(self, saved):
            self.later(lambda: self.store.reset(saved))

        def append(self, heard):
            self.later(lambda: self.store.append(heard))

    def __init__(self, *args, store=None, **how):
        super().__init__(*args, store=store and self.Store(store), **how)


class LeavesEarly(AgentDriver):
    """A faulty agent that leaves as soon as it has a result, although neighbours may need retransmissions."""

    def finish(self):
        super().finish()
        if self.state is LINGERING:
            self._leave()


class Raises(AgentDriver):
    """A faulty agent that raises an exception when it receives a duplicate message."""

    def count_dropped_message(self, kind):
        if kind == "duplicate":
            raise KeyError(kind)
        super().count_dropped_message(kind)


class IgnoresStateLoss(AgentDriver):
    """A faulty asynchronous agent that does not notice when a restarted neighbour has lost its
    saved state.
    """

    class Keeper(TickSynchroniser):
        def receive_message(self, message):
            super().receive_message(replace(message, since=2**60))

    def create_synchroniser(self):
        return self.Keeper(self, self._config.tick)


class StopsRetransmitting(AgentDriver):
    """A faulty asynchronous agent that stops retransmitting once it has a result."""

    class Keeper(TickSynchroniser):
        def retransmit_needed_messages(self):
            if self.agent.is_running:
                super().retransmit_needed_messages()

    def create_synchroniser(self):
        return self.Keeper(self, self._config.tick)


class KeepsOldMessages(AgentDriver):
    """A faulty agent that continues without a lost neighbour but does not restart the computation. The other
    agents therefore still count that neighbour as a participant.
    """

    def exclude_neighbours(self, who):
        self.neighbours.exclude(who, self.clock())
        self.protocol_instance.switch_neighbours(self._update_link_topics())
        for slot in (self.keeper._now, self.keeper._next) if not self.is_asynchronous else ():
            for j in who:
                slot.pop(j, None)
        self.keeper.advance()


class ForgetsWhoDidNotJoin(AgentDriver):
    """A faulty agent that starts without an absent neighbour, but forgets that decision when it restarts."""

    dropping = False

    def exclude_neighbours(self, who):
        self.dropping = self.state is JOINING
        super().exclude_neighbours(who)
        self.dropping = False

    def _reset_recovery_data(self):
        if not self.dropping:
            super()._reset_recovery_data()


class NeverReadmits(AgentDriver):
    """A faulty agent that never readmits a neighbour that it wrongly suspected of having died."""

    class MembershipHandler(MembershipHandler):
        def readmit_neighbour(self, src, epoch):
            pass

    def __init__(self, config, *args, ask, **how):
        super().__init__(config, *args, ask=ask, **how)
        self.membership = self.MembershipHandler(self, config.digest(), ask)
