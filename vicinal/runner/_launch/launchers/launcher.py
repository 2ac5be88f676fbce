"""What the two ways of starting the agents' processes (hosts) have in common.

A launcher owns a server process, which is the parent of the hosts and ends them if the runner is killed. The
fork server is faster and needs less memory. The spawn server works on every system.

A spawned process connects to a loopback port that the runner opens for it alone, and presents a single-use
secret that it has read from a pipe. Its imports do not count towards ``step_timeout``, and a second crash
during them shows as no further restart. The agents of one run share a hash seed, unless the user sets
``PYTHONHASHSEED``.
"""

import asyncio
import contextlib
import json
import os
import sys
from collections.abc import AsyncIterator, Sequence
from typing import TYPE_CHECKING, Any, Protocol

from vicinal._base.system.blas_threads import ONE_THREAD_ENVIRONMENT

if TYPE_CHECKING:
    import socket
    import subprocess

_LINE_LIMIT = sys.maxsize  # a result may have any size
_READ_BYTES = 1 << 16
_POLL_SECONDS = 0.005

type ControlMessage = dict[str, Any]


class HostObserver(Protocol):
    """The receiver of a launcher's news. A host may exit before any of the other steps."""

    async def adopt_connection(self, host: int, control: socket.socket) -> None:
        """Take over the runner's end of a new host's control connection."""

    def note_start(self, host: int, pid: int, *, ready: bool) -> None:
        """Note that a host exists. Unless it is ``ready``, it will report when it has done its imports."""

    async def note_exit(self, host: int, code: int) -> None:
        """Note that a host has exited. The code is negative for a signal."""


class Launcher(Protocol):
    """A way of starting hosts. It serves one run, and its server exists from its creation on.

    Attributes:
        name: the server's name in messages.
        process: the server.
    """

    name: str
    process: subprocess.Popen[bytes]

    async def start_hosts(self, hosts: Sequence[int]) -> None:
        """Ask for a process for each host: first for all of them, and later for those that have exited."""

    async def follow_server(self) -> None:
        """Pass on the server's news until it has gone."""

    def dismiss_server(self) -> None:
        """Make the server end its hosts and exit."""

    async def close(self) -> None:
        """Release the sockets and tasks, once the server has exited."""


def build_agent_environment() -> dict[str, str]:
    """Return the environment variables of the agents' processes."""
    environment = os.environ | ONE_THREAD_ENVIRONMENT
    if "PYTHONPATH" in environment:
        # Through an empty or relative entry, a file in the working directory could hide a library.
        entries = environment["PYTHONPATH"].split(os.pathsep)
        environment["PYTHONPATH"] = os.pathsep.join(filter(os.path.isabs, entries))
    return environment


async def wait_for_exit(process: subprocess.Popen[bytes]) -> int:
    """Wait for a process that the event loop has not started, and return its exit code."""
    while (code := process.poll()) is None:  # noqa: ASYNC110  # no event to await
        await asyncio.sleep(_POLL_SECONDS)
    return code


async def open_streams(control: socket.socket) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Return the streams of a control connection. If it breaks, the reader gets what has arrived, and ends.

    asyncio's own streams drop what is unread when a write fails, as one to a process that has just exited.
    """
    reader = asyncio.StreamReader(_LINE_LIMIT)

    class ReadsToTheEnd(asyncio.StreamReaderProtocol):
        def connection_lost(self, error: Exception | None) -> None:
            with contextlib.suppress(OSError):  # nothing more has arrived
                while error is not None and (rest := control.recv(_READ_BYTES)):
                    reader.feed_data(rest)
            super().connection_lost(None)

    loop = asyncio.get_running_loop()
    transport, protocol = await loop.create_connection(lambda: ReadsToTheEnd(reader), sock=control)
    return reader, asyncio.StreamWriter(transport, protocol, reader, loop)


def encode_message(message: ControlMessage) -> bytes:
    """Return a control message as a line."""
    return json.dumps(message).encode() + b"\n"


async def read_messages(reader: asyncio.StreamReader) -> AsyncIterator[ControlMessage]:
    """Yield the control messages that arrive, until the connection ends."""
    while line := await reader.readline():
        if line.endswith(b"\n"):  # a process that was killed may leave half a line
            yield json.loads(line)
