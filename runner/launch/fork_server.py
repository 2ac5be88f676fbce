"""The runner's handle on the fork server (``vicinal.node.__main__``), which forks the host processes.

The server's imports take half as long as the runner's. Commands start it early with ``ahead``, so that both
import in parallel. This module must therefore import nothing heavy.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import resource
import socket
import subprocess
import sys
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

# Agents' arrays are small, so BLAS threads would only compete for the cores.
_THREADS = ("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS", "VECLIB_MAXIMUM_THREADS")
# File descriptors per message, matching the number that the server reads at once.
_AT_ONCE = 64
_LOOK_EVERY = 0.005

_ahead: list[ForkServer] = []


class ForkServer:
    """A running fork server. It exits when ``control`` is closed.

    Attributes:
        process: the server process.
        control: socket for sending commands and receiving fork and exit notifications.
    """

    def __init__(self) -> None:
        # Hide the user's working directory from agents: it may contain scenario files with all private
        # utilities.
        environment = {name: value for name, value in os.environ.items() if name not in ("PWD", "OLDPWD")}
        self._lines: list[socket.socket] = []
        self.control, theirs = socket.socketpair()
        with theirs:
            self.process = subprocess.Popen(
                # -P keeps a folder named `node` in the working directory from shadowing ours.
                [sys.executable, "-P", "-m", "vicinal.node", str(theirs.fileno())],
                pass_fds=[theirs.fileno()],
                cwd="/",
                stdin=subprocess.DEVNULL,
                env=environment | dict.fromkeys(_THREADS, "1"),
                start_new_session=True,  # only the runner gets Ctrl-C, and then shuts the hosts down
            )

    def prepare(self, played: Sequence[str]) -> None:
        """Send the server the modules to preload and the current limit on open files."""
        order = {"played": played, "files": resource.getrlimit(resource.RLIMIT_NOFILE)}
        with contextlib.suppress(ConnectionError):  # the task that reads from the server reports its exit
            self.control.sendall(json.dumps(order).encode() + b"\n")

    def lines(self, count: int) -> list[socket.socket]:
        """Return the runner's control sockets for ``count`` hosts, forking any that do not exist yet."""
        pairs = {host: socket.socketpair() for host in range(len(self._lines), count)}
        self._lines += [mine for mine, _ in pairs.values()]
        self.fork({host: theirs for host, (_, theirs) in pairs.items()})
        return self._lines

    def fork(self, hosts: Mapping[int, socket.socket]) -> None:
        """Ask the server to fork one host per socket, and close this process's copies of the sockets."""
        every = list(hosts.items())
        try:
            for first in range(0, len(every), _AT_ONCE):
                some = every[first : first + _AT_ONCE]
                numbers = "".join(f"{host}\n" for host, _ in some).encode()
                with contextlib.suppress(ConnectionError):  # as in ``prepare``
                    socket.send_fds(self.control, [numbers], [line.fileno() for _, line in some])
        finally:
            for line in hosts.values():
                line.close()

    async def wait(self) -> int:
        """Wait for the server to exit and return its exit code."""
        while (code := self.process.poll()) is None:  # noqa: ASYNC110  # started before the event loop
            await asyncio.sleep(_LOOK_EVERY)
        return code

    def dismiss(self) -> None:
        """Stop an unused server and its hosts."""
        for line in (*self._lines, self.control):
            line.close()
        if not self._lines:  # a server with hosts must stay alive to reap them
            self.process.kill()
        self.process.wait()


def take() -> ForkServer:
    """Return the server started by ``ahead``, or start a new one."""
    return _ahead.pop() if _ahead else ForkServer()


@contextlib.contextmanager
def ahead() -> Iterator[ForkServer]:
    """Start a fork server for the next launch, and stop it on exit if no launch used it."""
    _ahead.append(ForkServer())
    try:
        yield _ahead[-1]
    finally:
        while _ahead:
            _ahead.pop().dismiss()
