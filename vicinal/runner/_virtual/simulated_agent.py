"""Simulate one agent's process on the virtual network, with its broker connection and its timers."""

import math
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Protocol

from vicinal.broker import topics
from vicinal.broker.transport import Will
from vicinal.broker.virtual import Stalled
from vicinal.node._driver.states import GONE
from vicinal.node._process.dispatcher import Dispatcher
from vicinal.node.protocol._rules.wire_format import wire_format_of

if TYPE_CHECKING:
    from vicinal.broker.virtual import VirtualClient
    from vicinal.node._driver.agent import AgentDriver
    from vicinal.node._driver.store import Store
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.runner._virtual.simulated_agents import SimulatedWorld


# The resolution of an event loop's timers, in seconds.
TIMER_RESOLUTION = 0.001


class SimulationObserver(Protocol):
    """An observer that is notified of every simulation event, synchronously and in order."""

    def delivered(self, now: float, dst: AgentId, topic: str, payload: bytes) -> None:
        """Observe a message just before an agent handles it."""

    def stepped(self, now: float, agent: AgentDriver) -> None:
        """Observe an agent after it has handled a message or an expired timer."""

    def happened(self, now: float, what: str) -> None:
        """Observe the start or end of a fault."""


class SimulatedProcess:
    """The simulated process of one agent, from its start until it is killed.

    Attributes:
        agent: the driver.
        client: the broker connection; None while the broker is down.
        alive: False once killed.
        missed: the messages queued during a pause; None if the agent is not paused.
        paused_until: the time at which the pause ends.
    """

    def __init__(self, world: SimulatedWorld, name: AgentId, number: int, store: Store | None) -> None:
        self.client: VirtualClient | None = None
        self.alive, self.paused_until = True, -math.inf
        self.missed: list[tuple[str, bytes]] | None = None
        self._world, self._joined = world, False
        self._wakes_at = math.inf
        # This is true while the agent waits for the simulated CPU in order to run its expired timers.
        self._waits = False
        config = world.configs[name]
        self._is_asynchronous = config.free
        self.agent = world.make_agent(
            config,
            world.protocol,
            self.publish,
            world.network.clock,
            nonce=f"{name}.{number}",
            incarnation=number,
            store=store,
            snapshot_every=world.snapshot_every,
            ask=self.request_retained,
            simulator=self if world.timed else None,
        )
        self._dispatcher = Dispatcher(config.run, [self.agent], wire_format_of(config))
        self.schedule_wake_up()
        self._will = Will(topics.status(config.run, config.agent), self.agent.status_publisher.last_will())

    def publish(self, topic: str, payload: bytes, *, retain: bool = False) -> None:
        """Publish a message if this process is alive and connected."""
        if self.client is not None and self.alive:
            self.client.publish(topic, payload, retain=retain)

    def unix_time(self) -> float:
        """Return the Unix time at which the simulation began, plus the virtual seconds since."""
        return self._world.began_at + self._world.network.now

    def call_later(self, seconds: float, action: Callable[[], None]) -> None:
        """Call ``action`` after these seconds, if this process still lives. A pause postpones it."""
        self._world.network.call_later(seconds, partial(self._call_unless_paused, action))

    def _call_unless_paused(self, action: Callable[[], None]) -> None:
        if not self.alive:
            return
        now = self._world.network.now
        if self.missed is not None:
            return self.call_later(max(TIMER_RESOLUTION, self.paused_until - now), action)
        action()
        if self._world.watcher is not None:
            self._world.watcher.stepped(now, self.agent)
        self.schedule_wake_up()

    def request_retained(self, names: Sequence[str]) -> None:
        """Subscribe again, so that the broker resends the retained messages of these topics."""
        if self.client is not None and self.alive:
            self.client.subscribe(names)

    def connect(self, after: float) -> None:
        """Connect to the simulated broker and subscribe. Announce the agent to its neighbours ``after``
        seconds later.
        """
        network = self._world.network
        self.client = network.connect(self.agent.id, self.deliver, self._will)
        self.client.subscribe(self._dispatcher.subscribed_topics())
        network.call_later(after, self.announce)

    def announce(self) -> None:
        """Announce the agent to its neighbours, at start-up or after a reconnection."""
        if not self.alive or self.client is None:
            return
        if self.missed is not None:
            network = self._world.network
            network.call_later(max(0.0, self.paused_until - network.now), self.announce)
        elif self._joined:
            self.agent.handle_reconnection()
        else:
            self._joined = True
            self.agent.announce_ready()

    def deliver(self, topic: str, payload: bytes) -> None:
        """Handle an incoming message. If a shared CPU is simulated, first wait for the agent's turn on it."""
        if self._world.machine is None:
            self._handle_or_queue(topic, payload)
        else:
            self._run_on_cpu(partial(self._handle_or_queue, topic, payload))

    def _run_on_cpu(self, action: Callable[[], None]) -> None:
        network, cpu = self._world.network, self._world.machine
        assert cpu is not None
        network.call_later(cpu.queue_work(network.now), action)

    def _handle_or_queue(self, topic: str, payload: bytes) -> None:
        """Pass a received message to the agent, or queue it if the agent is paused."""
        if not self.alive:
            return  # the agent was killed while the message was queued
        if self.missed is not None:
            self.missed.append((topic, payload))
            return
        observer = self._world.watcher
        if observer is None:
            self._dispatcher.deliver(topic, payload)
        else:
            now = self._world.network.now
            observer.delivered(now, self.agent.id, topic, payload)
            self._dispatcher.deliver(topic, payload)
            observer.stepped(now, self.agent)
        if (stall := self.agent.protocol_instance.rejections.stall) is not None:
            raise Stalled(stall)
        self.schedule_wake_up()

    def schedule_wake_up(self) -> None:
        """Schedule a wake-up at the agent's next deadline, if the agent needs exact timing. Otherwise the
        simulator's periodic check of all timers handles that deadline.

        Asynchronous ticks and retransmissions after message loss need this precision.
        """
        agent = self.agent
        if (agent.state is GONE and not agent.sends_heartbeats_when_done) or not (
            self._is_asynchronous or (self._world.prompt and agent.needs_precise_timer)
        ):
            return
        network, at = self._world.network, agent.deadline
        if at < self._wakes_at:
            self._wakes_at = at
            network.call_later(max(TIMER_RESOLUTION, at - network.now), partial(self._on_wake_up, at))

    def _on_wake_up(self, at: float) -> None:
        if at != self._wakes_at:
            return  # this wake-up was superseded by one with an earlier deadline
        self._wakes_at = math.inf
        if self.alive and self.missed is None:
            self.run_expired_timers(self._world.network.now)
            if self.agent.is_asynchronous:
                # End the simulated process now if its agent has finished. The simulator checks periodically
                # whether synchronous agents have finished, but has no such check for asynchronous agents.
                self._exit_when_gone()
            self.schedule_wake_up()

    def run_expired_timers(self, now: float) -> None:
        """Run the agent's expired timers. If a shared CPU is simulated, first wait for the agent's turn on
        it.
        """
        if self._world.machine is None:
            self._look(now)
        elif not self._waits and now >= self.agent.deadline:
            self._waits = True
            self._run_on_cpu(self._looks)

    def _looks(self) -> None:
        self._waits = False
        if self.alive:
            self._look(self._world.network.now)
            self.schedule_wake_up()

    def _look(self, now: float) -> None:
        self._exit_when_gone()
        if self.missed is None and now >= self.agent.deadline:
            self.agent.tick(now)
            if self._world.watcher is not None:
                self._world.watcher.stepped(now, self.agent)

    def _exit_when_gone(self) -> None:
        if self.agent.state is GONE and self._world.exit_when_gone and self.client is not None:
            self.client.close()
            self.client, self.alive = None, False
