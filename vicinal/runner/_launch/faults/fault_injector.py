"""Fault injection for runs over a real broker, using signals and a proxy.

Agent and broker crashes use SIGKILL, and pauses use SIGSTOP and SIGCONT. A proxy between the agents and the
broker injects loss, delay and cuts. Recovery is left to the supervisor, the broker monitor and the agents, as
in any other run. For containers, see ``vicinal.runner._launch.faults.container_faults``.

Fault times count from the moment the hosts are told to start. See docs/guides/faults.md.
"""

import asyncio
import contextlib
import math
import shutil
import signal
import time
from collections.abc import Callable, Coroutine, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Protocol, assert_never

from vicinal._base.notice import Notice
from vicinal._base.spelling import format_name_list, spell_option
from vicinal._base.system import children
from vicinal._base.tasks import cancel_and_wait
from vicinal.broker._faults.proxy import FaultInjectingProxy
from vicinal.errors import UserError
from vicinal.runner._launch.faults.link_faults import LinkFaultModel, has_message_faults
from vicinal.runner._launch.workload import workload_with_reports
from vicinal.topologies._loading.membership_checks import late_join_times
from vicinal.topologies._sections.fault_effects import Effect, OutageEvent, has_effect
from vicinal.topologies.faults import (
    AnyEvent,
    BrokerRestartEvent,
    CrashEvent,
    FaultsSection,
    HoldEvent,
    JoinEvent,
    LeaveEvent,
    PauseEvent,
    StateLossEvent,
    max_stall_seconds,
)

if TYPE_CHECKING:
    from contextlib import AsyncExitStack
    from pathlib import Path

    from vicinal.broker.transport import Address
    from vicinal.topologies import LoadedScenario

# A slow agent is emulated by pausing and resuming its process in a cycle. This is the cycle's length in
# seconds.
SLOW_PERIOD = 0.05
# Seconds between two checks of whether a killed process has restarted.
POLL_SECONDS = 0.05


class HostController(Protocol):
    """The interface through which the fault injector controls the agent processes.
    ``host_processes.HostProcesses`` implements it.
    """

    pids: dict[int, int]
    all_forked: asyncio.Event

    def send(self, host: int, message: dict[str, object]) -> None:
        """Send a control message to the agent process with index ``host``."""


class BrokerProcessHandle(Protocol):
    """A broker that can be killed."""

    @property
    def running(self) -> bool:
        """Whether the broker process exists."""

    @property
    def pid(self) -> int:
        """The broker's process id."""


class FaultInjector:
    """Fault injector that executes the fault schedule of one run.

    Args:
        loaded: a scenario with faults.
        own_broker: whether the broker belongs to this run and may be killed.
        shares: host -> its agents.
        stores: agent -> its store directory; empty if agents have no stores.
        warn: called with non-fatal warnings.
        happens: called with each event when it is injected.
        kill: sends a signal to a host process, like ``os.kill``.
        is_awaited: returns whether an agent has neither reported its result nor gone for good.

    Raises:
        UserError: if this run's configuration does not support one of the faults.

    Attributes:
        done: (time, event) for each fault injected so far.
        proxy: the proxy that the agents connect through, if there are message faults.
    """

    def __init__(
        self,
        loaded: LoadedScenario,
        own_broker: bool,
        shares: Sequence[Sequence[str]],
        stores: Mapping[str, Path],
        warn: Callable[[str], None],
        happens: Callable[[AnyEvent], None] = lambda event: None,
        kill: Callable[[int, int], None] = children.send_signal,
        *,
        is_awaited: Callable[[str], bool] = lambda agent: True,
    ) -> None:
        faults = loaded.spec.faults
        assert faults is not None
        faults.warn_of_ignored_timing("in processes", warn)
        self.done: list[tuple[float, AnyEvent]] = []
        self.proxy: FaultInjectingProxy | None = None
        self._faults = faults
        self._warn = warn
        self._stores = stores
        self._on_fault = happens
        self._kill_process = kill
        # An async agent that has returned never runs again, so no fault can strike it, although its process
        # is still there. An agent in rounds that has finished must still answer its neighbours.
        self._can_strike = is_awaited if loaded._has_async_agents else lambda agent: True
        self._spared_events = 0
        self._workload = workload_with_reports(loaded)
        self._events = loaded._schedule_faults()
        self._seed = faults.seed if faults.seed is not None else loaded.spec.seed
        self._host_of = {agent: host for host, share in enumerate(shares) for agent in share}
        self._shares = shares
        self._began: float | None = None
        self.weather = LinkFaultModel(faults, self.elapsed_seconds)
        self.weather.spared = loaded._worlds
        self._broker: BrokerProcessHandle | None = None
        self._hosts: HostController | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._stopped: dict[int, int] = {}  # process id -> number of active pauses
        self._back_at: dict[int, float] = {}  # The earliest restart time of each killed process, by index.
        # For each killed process, this lists the agents that must lose their saved state before it restarts.
        self._to_forget: dict[int, set[str]] = {}
        self._restarted: set[int] = set()  # the hosts whose latest restart was allowed to go ahead
        self._broker_back_at = 0.0
        self._broker_keeps = True
        self._doomed: set[int] = set()
        self._lose: Callable[..., None] = lambda agent, died: None
        self._join: Callable[[int], None] = lambda host: None
        reject_unsupported_faults(faults, self._events, loaded, own_broker)
        reject_partial_host_faults(self._events, shares)

    @property
    def late_hosts(self) -> frozenset[int]:
        """The indices of the agent processes that start late, because their agents are scheduled to join
        during the run.
        """
        return frozenset(self._host_of[agent] for agent in late_join_times(self._events))

    def elapsed_seconds(self) -> float:
        """Return the seconds since the agents were started, or a negative number before that."""
        return time.monotonic() - self._began if self._began is not None else -1.0

    def stall_seconds(self) -> float:
        """Return the total number of seconds for which the faults may stall the run."""
        return max_stall_seconds(self._events)

    async def start_proxy_if_needed(
        self, stack: AsyncExitStack, address: Address, **listening: Any
    ) -> Address:
        """Return the address that agents should connect to. If the scenario has message faults such as loss
        or delay, start a proxy that injects them and return its address. Otherwise return the broker's.

        The keyword arguments are passed to ``FaultInjectingProxy`` and specify where it listens.
        """
        if not has_message_faults(self._faults, self._events):
            return address
        if address.tls and not listening:
            raise UserError(
                f"{address}: [faults] asks for messages to be lost, delayed or cut, but the proxy cannot "
                "read TLS traffic; use mqtt:// or other faults"
            )
        self.proxy = FaultInjectingProxy(
            address, self.weather.fate, seed=self._seed, workload=self._workload, **listening
        )
        await stack.enter_async_context(self.proxy)
        return self.proxy.address

    def prepare_for_start_wave(self) -> None:
        """Let async agents agree on their start undisturbed. Block the links of outages at second 0 now,
        because the first messages may overtake the news of that start.
        """
        self.weather.spares_statuses = True
        for event in self._events:
            if isinstance(event, OutageEvent) and event.at == 0:
                self.weather.outages.append(event.build_outage(0.0))

    def start_injecting(
        self,
        stack: AsyncExitStack,
        hosts: HostController,
        doomed: set[int],
        lose: Callable[..., None],
        join: Callable[[int], None],
    ) -> None:
        """Start injecting the scheduled faults. Call this right after telling the agent processes to start.

        Args:
            stack: exit stack on which ``close`` is registered.
            hosts: the host processes.
            doomed: set to which hosts are added that must not be restarted.
            lose: called with (agent, died) when an agent is permanently gone.
            join: called with a late host when it should start.
        """
        self._hosts = hosts
        self._began = time.monotonic()
        self._doomed = doomed
        self._lose = lose
        self._join = join
        self._spawn(self._run(), "chaos")
        stack.push_async_callback(self.close)

    @property
    def is_idle(self) -> bool:
        """Whether events are scheduled, but none has happened."""
        return bool(self._events) and not self.done

    async def close(self) -> None:
        """Stop injecting faults and resume paused processes."""
        await cancel_and_wait(self._tasks)
        for pid in list(self._stopped):
            self._resume_process(pid)
        if missed := len(self._events) - len(self.done) - self._spared_events:
            self._warn(
                Notice(
                    "faults", f"the run ended before {missed} of its {len(self._events)} faults could happen"
                )
            )

    # -- hooks for restarting killed processes ---------------------------------------------------------

    async def prepare_host_restart(self, host: int) -> None:
        """Wait until a killed agent process is due to restart. Then delete the saved state of those of its
        agents that a state-loss (``amnesia``) fault has hit.
        """
        self._restarted.discard(host)
        for agent in await self.wait_for_host_restart(host):
            # Delete the agent's saved state in a thread, because the directory may be large.
            if agent in self._stores:
                await asyncio.to_thread(shutil.rmtree, self._stores[agent], ignore_errors=True)
        self._restarted.add(host)

    async def wait_for_host_restart(self, host: int) -> set[str]:
        """Wait until a killed agent process is due to restart. Return the ids of its agents that must lose
        their saved state, as ``amnesia`` faults specify.
        """
        await asyncio.sleep(max(0.0, self._back_at.get(host, 0.0) - time.monotonic()))
        if host in self._doomed:
            # A permanent crash was injected while the process was already down. The process must never
            # restart, so block until this task is cancelled.
            await asyncio.Event().wait()
        return self._to_forget.pop(host, set())

    def set_broker(self, broker: BrokerProcessHandle) -> None:
        """Set the broker that broker-kill faults apply to."""
        self._broker = broker

    async def wait_for_broker_restart(self) -> bool:
        """Wait until the killed broker's scheduled downtime is over. Return True if it should restart with
        its stored messages, and False if the fault erases them.
        """
        await asyncio.sleep(max(0.0, self._broker_back_at - time.monotonic()))
        keeps, self._broker_keeps = self._broker_keeps, True
        return keeps

    # -- injection of the scheduled faults -------------------------------------------------------------

    async def _run(self) -> None:
        assert self._hosts is not None
        await self._hosts.all_forked.wait()  # processes must exist before they can be signalled
        for agent, factor in self._faults.slow.items():
            self._spawn(self._slow_down_agent(agent, factor), f"slow-{agent}")
        for event in self._events:
            await self._sleep_until(event.at)
            if (due := self._spare_ended_agents(event)) is not None:
                self._on_fault(due)
                self._inject(due)
                self.done.append((self.elapsed_seconds(), due))

    def _spare_ended_agents(self, event: AnyEvent) -> AnyEvent | None:
        """Return the event without the agents that it can no longer strike, or None if that leaves none."""
        named = getattr(event, "agents", ())
        targets = tuple(filter(self._can_strike, named))
        if len(targets) == len(named):
            return event
        if targets:
            return event.model_copy(update={"agents": targets})
        self._spared_events += 1
        text = f"the {event.kind} at {event.at:g} s came after the end of agent {format_name_list(named)}"
        self._warn(Notice("faults", text))
        return None

    async def _sleep_until(self, at: float) -> None:
        """Sleep until ``at`` seconds after the agents were started."""
        await asyncio.sleep(max(0.0, at - self.elapsed_seconds()))

    def _inject(self, event: AnyEvent) -> None:
        match event:
            case CrashEvent() | StateLossEvent():
                for agent in event.agents:
                    down = event.downtime if isinstance(event, CrashEvent) else event.down
                    self._kill(agent, down, forget=isinstance(event, StateLossEvent))
            case LeaveEvent():
                for host in sorted({self._host_of[agent] for agent in event.agents}):
                    leaving = [agent for agent in event.agents if self._host_of[agent] == host]
                    self._spawn(self._make_agents_leave(host, leaving), f"leave-{host}")
            case JoinEvent():
                for agent in event.agents:
                    self._join(self._host_of[agent])
            case PauseEvent():
                for host in {self._host_of[agent] for agent in event.agents}:
                    self._spawn(self._pause(host, event.lasts), f"pause-{host}")
            case OutageEvent():
                self.weather.outages.append(event.build_outage(self.elapsed_seconds()))
            case BrokerRestartEvent():
                self._kill_broker(event)
            case HoldEvent():
                raise AssertionError("`schedule` refuses holds for this injector")
            case _:
                assert_never(event)

    def _kill(self, agent: str, down: float, *, forget: bool) -> None:
        host = self._host_of[agent]
        if host in self._restarted and self._pid(host) is None:
            self._spawn(self._kill_once_started(agent, down, forget=forget), f"kill-{host}")
            return
        if down == math.inf:
            self._doomed.add(host)
            if (pid := self._pid(host)) is not None:
                # When the process exits, the runner's exit handler marks its agents as permanently lost.
                self._signal(pid, children.SIGKILL)
            else:
                for other in self._shares[host]:
                    self._lose(other, died=True)
            return
        self._back_at[host] = max(self._back_at.get(host, 0.0), time.monotonic() + down)
        if forget:
            self._to_forget.setdefault(host, set()).add(agent)
        if (pid := self._pid(host)) is not None:
            self._signal(pid, children.SIGKILL)

    async def _kill_once_started(self, agent: str, down: float, *, forget: bool) -> None:
        """Kill a process that is being restarted, as soon as its id is known."""
        host = self._host_of[agent]
        while host in self._restarted and self._pid(host) is None:  # noqa: ASYNC110  # no event to await
            await asyncio.sleep(POLL_SECONDS)
        self._kill(agent, down, forget=forget)

    async def _make_agents_leave(self, host: int, agents: list[str]) -> None:
        """Make agents of the process ``host`` leave the run permanently, after its restart if it is down."""
        assert self._hosts is not None
        while self._pid(host) is None:
            if host in self._doomed:
                return
            await asyncio.sleep(POLL_SECONDS)
        # Unlike SIGTERM, a control message waits until a starting process can handle it.
        self._hosts.send(host, {"type": "leave", "agents": agents})

    def _kill_broker(self, event: BrokerRestartEvent) -> None:
        assert self._broker is not None
        self._broker_back_at = max(self._broker_back_at, time.monotonic() + event.down)
        self._broker_keeps = self._broker_keeps and not event.forget
        if self._broker.running:
            children.send_signal(self._broker.pid, children.SIGKILL)

    async def _pause(self, host: int, lasts: float) -> None:
        pid = self._pid(host)
        if pid is None:
            return
        self._stopped[pid] = self._stopped.get(pid, 0) + 1
        self._signal(pid, signal.SIGSTOP)
        try:
            await asyncio.sleep(lasts)
        finally:
            self._stopped[pid] -= 1
            if not self._stopped[pid]:
                self._resume_process(pid)

    async def _slow_down_agent(self, agent: str, factor: float) -> None:
        """Slow an agent down by pausing its process repeatedly, so that it runs for 1/factor of the time."""
        while True:
            await self._pause(self._host_of[agent], SLOW_PERIOD * (1.0 - 1.0 / factor))
            await asyncio.sleep(SLOW_PERIOD / factor)

    def _resume_process(self, pid: int) -> None:
        self._stopped.pop(pid, None)
        if self._hosts is not None and pid in self._hosts.pids.values():
            self._signal(pid, signal.SIGCONT)

    def _pid(self, host: int) -> int | None:
        return self._hosts.pids.get(host) if self._hosts is not None else None

    def _signal(self, pid: int, number: int) -> None:
        with contextlib.suppress(ProcessLookupError):  # the process has just exited
            self._kill_process(pid, number)

    def _spawn(self, work: Coroutine[object, object, None], name: str) -> None:
        task = asyncio.create_task(work, name=name)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)


def reject_unsupported_faults(
    faults: FaultsSection, events: Sequence[AnyEvent], loaded: LoadedScenario, own_broker: bool
) -> None:
    """Reject faults that the run's recovery or broker settings do not support.

    Raises:
        UserError: naming the fault and what it needs.
    """
    restarts = Effect.RESTARTS_AGENTS | Effect.RESTARTS_BROKER
    killing_kinds = {event.kind for event in events if event.effects & restarts}
    if killing_kinds and not loaded.spec.recovery.restart:
        raise UserError(
            f"faults: {', '.join(sorted(killing_kinds))} over a real broker: set recovery.restart = true "
            "so that killed processes are restarted"
        )
    if has_effect(events, Effect.RESTARTS_BROKER) and not own_broker:
        raise UserError("faults: broker-kill: expected the embedded broker; an external one is never killed")
    if loaded.spec.broker.connections != "agent" and (
        faults.link_rates or has_effect(events, Effect.BLOCKS_LINKS)
    ):
        raise UserError(
            "faults: cuts, partitions and [[faults.link]] over a real broker: expected "
            'broker.connections = "agent"; a shared connection hides individual links'
        )


def reject_partial_host_faults(events: Sequence[AnyEvent], shares: Sequence[Sequence[str]]) -> None:
    """Reject a late join or a permanent crash that names only some of the agents in a process. These faults
    always affect the whole process.

    Raises:
        UserError: naming the agents.
    """
    for event in events:
        if isinstance(event, JoinEvent) or (isinstance(event, CrashEvent) and event.downtime == math.inf):
            for share in shares:
                if (named := set(share) & set(event.agents)) and (others := set(share) - named):
                    raise UserError(
                        f"faults: {event.kind} of {', '.join(sorted(named)[:4])} over a real broker: its "
                        f"process has other agents ({', '.join(sorted(others)[:4])}); expected one process "
                        f"per agent, so omit {spell_option('hosts')}"
                    )
