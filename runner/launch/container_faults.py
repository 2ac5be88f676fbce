"""Makes the faults of a scenario happen to agents and a broker in containers; the recorder's second job.

As over processes (``vicinal.runner.launch.faults``), with other hands: agents connect through a proxy here,
their processes do as they are told over a line of their own, and the broker's can be seen from here.
"""

from __future__ import annotations

import asyncio
import ssl
from contextlib import AsyncExitStack
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal.runner.errors import UserError
from vicinal.runner.launch.broker_beside import KillableBroker
from vicinal.runner.launch.fault_line import Targets
from vicinal.runner.launch.faults import Chaos
from vicinal.topologies.faults import schedule, standstill

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from vicinal.broker.transport import Address
    from vicinal.runner.record.events import Journal
    from vicinal.topologies import LoadedScenario


@dataclass(frozen=True, slots=True)
class FaultEndpoints:
    """How to get at what is to be harmed.

    Attributes:
        shares: the agents of each process.
        host: the address to listen on.
        proxy, line: the ports for agents' messages and for their processes.
        cert, key: files of the certificate that both are shown.
        broker: whether the broker's process can be seen from here.
    """

    shares: list[list[str]]
    host: str
    proxy: int
    line: int
    cert: str
    key: str
    broker: bool

    def context(self) -> ssl.SSLContext:
        """What connections are shown.

        Raises:
            UserError: naming the files if they cannot be used.
        """
        made = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        try:
            made.load_cert_chain(self.cert, self.key)
        except OSError as error:  # an SSLError is one
            raise UserError(
                f"cert = {self.cert}, key = {self.key}: {error}; expected a certificate and its private key"
            ) from None
        return made


async def play(
    loaded: LoadedScenario,
    told: Mapping[str, Any],
    broker: Address,
    journal: Journal,
    warn: Callable[[str], None],
    listening: Callable[[], None],
    moved: Callable[[], None],
) -> None:
    """Let the agents start once all are there, and harm them; until cancelled.

    Args:
        loaded: the scenario.
        told: a ``FaultEndpoints``.
        broker: whose clients the agents are.
        journal: where what happens is written.
        warn: called with what the user should know and the run survives.
        listening: called when agents may come.
        moved: called when there is progress that no agent tells of.
    """
    reach = FaultEndpoints(**told)
    targets = Targets(reach.shares, lambda host: chaos.revival(host), journal, warn, moved)
    chaos = Chaos(loaded, reach.broker, reach.shares, {}, warn, journal.fault, targets.kill)
    async with AsyncExitStack() as stack:
        context = reach.context()
        await chaos.interpose(stack, broker, host=reach.host, port=reach.proxy, context=context)
        server = await asyncio.start_server(targets.arrive, reach.host, reach.line, ssl=context)
        stack.callback(server.close)
        async with asyncio.TaskGroup() as group:
            group.create_task(targets.keep(), name="fault-targets")
            if reach.broker:
                beside = KillableBroker()
                chaos.take_broker(beside)
                group.create_task(beside.keep(chaos.before_broker, journal, warn), name="broker-beside")
            listening()
            await targets.all_forked.wait()
            for host in range(len(reach.shares)):
                if host not in chaos.late:
                    targets.start(host)
            chaos.begin(stack, targets, set(), _lost, targets.start)


def standstill_of(loaded: LoadedScenario) -> float:
    """For how many seconds the faults of a scenario together may keep everybody from going on."""
    assert loaded.spec.faults is not None
    return standstill(schedule(loaded.spec.faults, loaded.agents, loaded.graph.edges, loaded.spec.seed))


def _lost(agent: str, died: bool) -> None:
    """Who is gone for good is nobody that `vicinal compose` lets be."""
    raise AssertionError(f"{agent} is permanently gone, which is not supported in containers")
