"""Agents that others have started, as far as faults go: their processes wait here for the word to start.

The other end is ``vicinal.node.process.fault_target``, which says what goes between the two.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from vicinal.runner.record.events import Journal

Line = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class Targets:
    """Processes that ``vicinal.runner.launch.faults.Chaos`` may harm; in containers of their own.

    Args:
        shares: host -> its agents.
        revival: awaited when a host has ended, until it may start again; returns its agents that are to have
            forgotten.
        journal: of what befalls the run.
        warn: called with a text when a host has ended.
        moved: called whenever a host has come or is started: nothing else is heard of it for a while.

    Attributes:
        pids: host -> a number that no other process here has had, while it runs.
        all_forked: set once every host is there.
    """

    def __init__(
        self,
        shares: Sequence[Sequence[str]],
        revival: Callable[[int], Awaitable[set[str]]],
        journal: Journal,
        warn: Callable[[str], None],
        moved: Callable[[], None],
    ) -> None:
        self.pids: dict[int, int] = {}
        self.all_forked = asyncio.Event()
        self._shares, self._revival, self._journal = shares, revival, journal
        self._warn, self._moved = warn, moved
        self._host_of = {agent: host for host, share in enumerate(shares) for agent in share}
        self._numbers = itertools.count(1)
        self._writers: dict[int, asyncio.StreamWriter] = {}
        self._arrived: asyncio.Queue[Line] = asyncio.Queue()

    def arrive(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Take in a connection."""
        self._arrived.put_nowait((reader, writer))

    async def keep(self) -> None:
        """Hear every connection, for ever."""
        async with asyncio.TaskGroup() as group:
            while True:
                group.create_task(self._hear(*await self._arrived.get()))

    def start(self, host: int, forget: set[str] | None = None) -> None:
        """Let a host start, without what these agents had in their stores."""
        self._moved()
        self.pids[host] = next(self._numbers)
        self.send(host, {"start": sorted(forget or ())})

    def kill(self, pid: int, number: int) -> None:
        """Like ``os.kill``, for a number in ``pids``."""
        for host, own in self.pids.items():
            if own == pid:
                return self.send(host, {"signal": int(number)})
        raise ProcessLookupError(pid)

    def send(self, host: int, message: dict[str, Any]) -> None:
        """Say something to a host; one that has ended does not hear it."""
        self._writers[host].write(json.dumps(message).encode() + b"\n")

    async def _hear(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        host = None
        with contextlib.suppress(ConnectionError):  # the same as an end
            while line := await reader.readline():
                match json.loads(line):
                    case {"agent": str(agent)} if agent in self._host_of:
                        host = self._host_of[agent]
                        self._writers[host] = writer
                        self._moved()
                        if self.all_forked.is_set():  # its container was started again
                            await self._revive(host)
                        elif len(self._writers) == len(self._shares):
                            self.all_forked.set()
                    case {"ended": int(code)} if host is not None:
                        self._ended(host, f"ended by signal {-code}")
                        await self._revive(host)
        writer.close()
        if host is not None and host in self.pids and self._writers[host] is writer:
            self._ended(host, "ended with its container")

    def _ended(self, host: int, how: str) -> None:
        del self.pids[host]
        self._warn(f"agent {self._names(host)} {how}")
        self._journal.note("down", f"{self._names(host)} {how}", self._shares[host])

    async def _revive(self, host: int) -> None:
        self.start(host, await self._revival(host))
        self._journal.note("back", f"{self._names(host)} restarted", self._shares[host])

    def _names(self, host: int) -> str:
        share = self._shares[host]
        return ", ".join(share[:4]) + (" ..." if len(share) > 4 else "")
