"""Control connections over which the fault injector starts and signals agent processes (hosts) that run in
other containers.

``vicinal.node._process.fault_target`` implements the host's side and documents the messages.
"""

import asyncio
import contextlib
import itertools
import json
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING

from vicinal._base.notice import Notice
from vicinal.interface.errors import format_name_list

if TYPE_CHECKING:
    from vicinal._results.record.journal.events import RunEventLog

type ControlConnection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class RemoteHosts:
    """A remote control for the agent processes (hosts) in other containers. The fault injector
    ``FaultInjector`` uses it to send them signals and commands.

    Args:
        shares: host -> its agents.
        revival: waits until a dead host may restart, and returns the agents that must lose their state.
        journal: the run's event log.
        warn: called with a message when a host exits.
        moved: called when a host connects or starts. This counts as progress until its agents report.

    Attributes:
        pids: running host -> a synthetic process id that is never reused.
        all_forked: set once every host has connected.
    """

    def __init__(
        self,
        shares: Sequence[Sequence[str]],
        revival: Callable[[int], Awaitable[set[str]]],
        journal: RunEventLog,
        warn: Callable[[str], None],
        moved: Callable[[], None],
    ) -> None:
        self.pids: dict[int, int] = {}
        self.all_forked = asyncio.Event()
        self._shares = shares
        self._revival = revival
        self._event_log = journal
        self._warn = warn
        self._moved = moved
        self._host_of = {agent: host for host, share in enumerate(shares) for agent in share}
        self._numbers = itertools.count(1)
        self._writers: dict[int, asyncio.StreamWriter] = {}
        self._arrived: asyncio.Queue[ControlConnection] = asyncio.Queue()

    def accept_connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Queue a new control connection from an agent process. The ``serve_connections`` method then serves
        it.
        """
        self._arrived.put_nowait((reader, writer))

    async def serve_connections(self) -> None:
        """Serve all control connections until cancelled."""
        async with asyncio.TaskGroup() as group:
            while True:
                group.create_task(self._serve_connection(*await self._arrived.get()))

    async def wait_for_all(self) -> None:
        """Wait until every host has connected. If the run ends first, name the missing agents."""
        try:
            await self.all_forked.wait()
        finally:
            if absent := [agent for agent, host in self._host_of.items() if host not in self._writers]:
                text = f"nobody began, because agent {format_name_list(absent)} never connected"
                self._warn(Notice("faults", text))

    def start(self, host: int, forget: set[str] | None = None) -> None:
        """Tell an agent process in another container to start its agents. The process first deletes the saved
        state of the agents listed in ``forget``.
        """
        self._moved()
        self.pids[host] = next(self._numbers)
        self.send(host, {"start": sorted(forget or ())})

    def kill(self, pid: int, number: int) -> None:
        """Send signal ``number`` to an agent process in another container, like ``os.kill``.

        ``pid`` is not a real process id, but the number that ``self.pids`` assigns to that process.
        """
        for host, host_pid in self.pids.items():
            if host_pid == pid:
                return self.send(host, {"signal": int(number)})
        raise ProcessLookupError(pid)

    def send(self, host: int, message: dict[str, object]) -> None:
        """Send a control message to an agent process. It is lost if the process has exited."""
        self._writers[host].write(json.dumps(message).encode() + b"\n")

    async def _serve_connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        host = None
        with contextlib.suppress(ConnectionError):  # treat a broken connection as end of file
            while line := await reader.readline():
                match json.loads(line):
                    case {"agent": str(agent)} if agent in self._host_of:
                        host = self._host_of[agent]
                        self._writers[host] = writer
                        self._moved()
                        if self.all_forked.is_set():  # the host's container was restarted
                            await self._restart_host(host)
                        elif len(self._writers) == len(self._shares):
                            self.all_forked.set()
                    case {"ended": int(code)} if host is not None:
                        self._on_host_exit(host, f"ended by signal {-code}")
                        await self._restart_host(host)
        writer.close()
        if host is not None and host in self.pids and self._writers[host] is writer:
            self._on_host_exit(host, "ended with its container")

    def _on_host_exit(self, host: int, ending: str) -> None:
        del self.pids[host]
        self._warn(Notice("faults", f"agent {self._names(host)} {ending}"))
        self._event_log.log_event("down", f"{self._names(host)} {ending}", self._shares[host])

    async def _restart_host(self, host: int) -> None:
        self.start(host, await self._revival(host))
        self._event_log.log_event("back", f"{self._names(host)} restarted", self._shares[host])

    def _names(self, host: int) -> str:
        return format_name_list(self._shares[host], 4)
