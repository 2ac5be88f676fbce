"""Fault injection for runs in containers, performed by the recorder's container.

The faults are those of ``vicinal.runner._launch.faults.fault_injector``. Agents connect through a proxy
in this container, their processes take commands over a control connection, and the broker's process is
visible from here.
"""

import asyncio
import ssl
from collections.abc import Callable, Mapping
from contextlib import AsyncExitStack
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal.errors import UserError
from vicinal.runner._launch.faults.fault_injector import FaultInjector
from vicinal.runner._launch.faults.killable_broker import KillableBroker
from vicinal.runner._launch.faults.remote_hosts import RemoteHosts

if TYPE_CHECKING:
    from vicinal._results.judge.components import MembershipLog
    from vicinal._results.record.journal.events import RunEventLog
    from vicinal.broker.transport import Address
    from vicinal.topologies import LoadedScenario


@dataclass(frozen=True, slots=True)
class FaultEndpoints:
    """The address, ports and TLS files that the fault injector uses to accept connections from the agents'
    containers.

    Attributes:
        shares: the agents of each process.
        host: the address to listen on.
        proxy, line: the ports of the message proxy and of the control connections.
        cert, key: TLS certificate and key files for both ports.
        broker: whether the broker's process is visible from this container.
    """

    shares: list[list[str]]
    host: str
    proxy: int
    line: int
    cert: str
    key: str
    broker: bool

    def create_tls_context(self) -> ssl.SSLContext:
        """Create the server-side TLS context.

        Raises:
            UserError: naming the files if they cannot be used.
        """
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        try:
            context.load_cert_chain(self.cert, self.key)
        except OSError as error:  # includes ssl.SSLError
            raise UserError(
                f"cert = {self.cert}, key = {self.key}: {error}; expected a certificate and its private key"
            ) from None
        return context


async def start_agents_and_inject_faults(
    loaded: LoadedScenario,
    told: Mapping[str, Any],
    broker: Address,
    journal: RunEventLog,
    warn: Callable[[str], None],
    listening: Callable[[], None],
    moved: Callable[[], None],
    roll: MembershipLog,
    start: asyncio.Event | None,
    is_awaited: Callable[[str], bool],
) -> None:
    """Wait until every agent process has connected, and start the agents. Then inject the scenario's faults
    until this task is cancelled.

    Args:
        loaded: the scenario.
        told: the fields of a ``FaultEndpoints``.
        broker: the address of the agents' broker.
        journal: the run's event log.
        warn: called with non-fatal warnings.
        listening: called when the ports accept connections.
        moved: called on progress that the agents do not report themselves.
        roll: receives the second at which each late agent starts, and whether no fault has struck.
        start: for async agents, set once they have begun. An earlier fault would put off their start.
        is_awaited: returns whether an agent has yet to report its result.
    """
    endpoints = FaultEndpoints(**told)
    hosts = RemoteHosts(
        endpoints.shares, lambda host: injector.wait_for_host_restart(host), journal, warn, moved
    )
    injector = FaultInjector(
        loaded,
        endpoints.broker,
        endpoints.shares,
        {},
        warn,
        journal.log_fault,
        hosts.kill,
        is_awaited=is_awaited,
    )

    def start_late_host(host: int) -> None:
        roll.joined.update(dict.fromkeys(endpoints.shares[host], round(injector.elapsed_seconds(), 3)))
        hosts.start(host)

    async with AsyncExitStack() as stack:
        stack.callback(lambda: setattr(roll, "has_idle_faults", injector.is_idle))
        context = endpoints.create_tls_context()
        await injector.start_proxy_if_needed(
            stack, broker, host=endpoints.host, port=endpoints.proxy, context=context
        )
        server = await asyncio.start_server(
            hosts.accept_connection, endpoints.host, endpoints.line, ssl=context
        )
        stack.callback(server.close)
        async with asyncio.TaskGroup() as group:
            group.create_task(hosts.serve_connections(), name="fault-targets")
            if endpoints.broker:
                killable_broker = KillableBroker()
                injector.set_broker(killable_broker)
                group.create_task(
                    killable_broker.restart_when_killed(injector.wait_for_broker_restart, journal, warn),
                    name="broker-beside",
                )
            listening()
            await hosts.wait_for_all()
            for host in range(len(endpoints.shares)):
                if host not in injector.late_hosts:
                    hosts.start(host)
            if start is not None:
                injector.prepare_for_start_wave()
                await start.wait()
            injector.start_injecting(stack, hosts, set(), _reject_permanent_loss, start_late_host)


def _reject_permanent_loss(agent: str, died: bool) -> None:
    """Raise AssertionError, because runs in containers do not support an agent that leaves or dies
    permanently. `vicinal compose` rejects such scenarios in advance.
    """
    raise AssertionError(f"{agent} is permanently gone, which is not supported in containers")
