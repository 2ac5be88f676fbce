"""Announce a host's agents to their neighbours whenever their connections open."""

import asyncio
import contextlib
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal.node._process.connection import ReconnectingConnection
    from vicinal.node._process.hosted_drivers import HostedDriver

# Seconds that connected agents wait for the other connections of their host.
MAX_ANNOUNCEMENT_DELAY = 10.0
# The runner sees no progress meanwhile, so they also wait for at most this share of a ``step_timeout``.
_SHARE_OF_STEP_TIMEOUT = 0.25


class AgentAnnouncer:
    """Announces a host's agents together at the start, and separately after each reconnection.

    The heartbeats of agents that had started earlier would slow down the remaining connections.

    Args:
        drivers: each of the host's connections -> the drivers that use it.
        step_timeout: the seconds without progress after which the run fails, if the scenario sets them.
    """

    def __init__(
        self, drivers: Mapping[ReconnectingConnection, Sequence[HostedDriver]], step_timeout: float | None
    ) -> None:
        self._drivers = drivers
        self._max_delay = MAX_ANNOUNCEMENT_DELAY
        if step_timeout is not None:
            self._max_delay = min(self._max_delay, _SHARE_OF_STEP_TIMEOUT * step_timeout)
        self._unopened = set(drivers)
        self._started = asyncio.Event()
        if len(drivers) == 1:
            self._started.set()

    def handle_open(self, connection: ReconnectingConnection) -> None:
        """Announce the agents of a connection that has just subscribed, unless they wait for others."""
        self._unopened.discard(connection)
        if self._started.is_set():
            self._announce(connection)
        elif not self._unopened:
            self._start_agents()

    async def wait_for_start(self) -> None:
        """Wait until the agents are announced. After the longest delay, announce those that are connected."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self._max_delay):
                await self._started.wait()
        if not self._started.is_set():
            self._start_agents()

    def _start_agents(self) -> None:
        self._started.set()
        for connection in self._drivers:
            if connection.is_open:
                self._announce(connection)

    def _announce(self, connection: ReconnectingConnection) -> None:
        for hosted in self._drivers[connection]:
            hosted.driver.handle_reconnection()
            for telemetry in hosted.telemetry.values():
                telemetry.mark_for_retransmission()
