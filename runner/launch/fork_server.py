"""The process that hosts are forked from (``vicinal.node.__main__``), as the runner holds it.

Its imports take as long as half of the runner's own. A command starts it ``ahead`` of these, on another
processor; so this module imports nothing heavy.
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

# An agent's arrays are small: threads in the linear algebra library would only fight over the cores.
_THREADS = ("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS", "VECLIB_MAXIMUM_THREADS")
# Descriptors in one message, as many as the server reads at once.
_AT_ONCE = 64
_LOOK_EVERY = 0.005

_ahead: list[ForkServer] = []


class ForkServer:
    """Starts one. It ends when ``control`` is closed.

    Attributes:
        process: itself.
        control: orders go out here, and it tells who was forked and who has ended.
    """

    def __init__(self) -> None:
        # Where the user stands there may be scenario files, with everybody's utilities: nothing to name to
        # an agent.
        environment = {name: value for name, value in os.environ.items() if name not in ("PWD", "OLDPWD")}
        self._lines: list[socket.socket] = []
        self.control, theirs = socket.socketpair()
        with theirs:
            self.process = subprocess.Popen(
                # -P: a folder called `node` where the user happens to stand is not ours.
                [sys.executable, "-P", "-m", "vicinal.node", str(theirs.fileno())],
                pass_fds=[theirs.fileno()],
                cwd="/",
                stdin=subprocess.DEVNULL,
                env=environment | dict.fromkeys(_THREADS, "1"),
                start_new_session=True,  # Ctrl-C in the terminal is for the runner, which ends them in order
            )

    def prepare(self, played: Sequence[str]) -> None:
        """Name the modules that agents will need, and hand on the limit of open files as it is by now."""
        order = {"played": played, "files": resource.getrlimit(resource.RLIMIT_NOFILE)}
        with contextlib.suppress(ConnectionError):  # it has ended, which whoever listens to it will say
            self.control.sendall(json.dumps(order).encode() + b"\n")

    def lines(self, count: int) -> list[socket.socket]:
        """The runner's ends of the lines to so many hosts; those that are not there yet are forked."""
        pairs = {host: socket.socketpair() for host in range(len(self._lines), count)}
        self._lines += [mine for mine, _ in pairs.values()]
        self.fork({host: theirs for host, (_, theirs) in pairs.items()})
        return self._lines

    def fork(self, hosts: Mapping[int, socket.socket]) -> None:
        """Have hosts forked, each with its end of a line to the runner; these are closed here."""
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
        """Its exit code."""
        while (code := self.process.poll()) is None:  # noqa: ASYNC110  # it is older than the event loop
            await asyncio.sleep(_LOOK_EVERY)
        return code

    def dismiss(self) -> None:
        """End one that no launch has taken, and its hosts."""
        for line in (*self._lines, self.control):
            line.close()
        if not self._lines:  # otherwise it has to see its hosts out
            self.process.kill()
        self.process.wait()


def take() -> ForkServer:
    """The one that was started ahead, or a new one."""
    return _ahead.pop() if _ahead else ForkServer()


@contextlib.contextmanager
def ahead() -> Iterator[ForkServer]:
    """Have one ready for the next launch; it is ended if there is none."""
    _ahead.append(ForkServer())
    try:
        yield _ahead[-1]
    finally:
        while _ahead:
            _ahead.pop().dismiss()
