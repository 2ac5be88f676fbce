"""The page of a run that is about to start, in a process beside it: ``vicinal run --page``.

A run in virtual time leaves its own process no time to answer browsers. The socket is made here, so that the
address is known, and a port that is taken is refused, before the run begins. The process ends with its
standard input, and so with whoever started it, however that ended.
"""

from __future__ import annotations

import asyncio
import contextlib
import importlib.util
import signal
import socket
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Self

from vicinal.runner.errors import UserError
from vicinal.runner.show.page import scene
from vicinal.runner.show.page.follow import Follower
from vicinal.runner.show.page.server import MISSING, address_of, listen, serve

if TYPE_CHECKING:
    from types import TracebackType

# Seconds between two looks whether the run has begun.
LOOK_EVERY = 0.05


class PageProcess:
    """A context manager.

    Args:
        run_dir: of the run, not there yet.
        port: 0 takes any.
    Raises:
        UserError: if there can be no page.
    """

    def __init__(self, run_dir: Path, port: int) -> None:
        if importlib.util.find_spec("uvicorn") is None or importlib.util.find_spec("starlette") is None:
            raise UserError(MISSING)
        self._run_dir, self._socket = run_dir, listen("127.0.0.1", port)
        self.url = address_of(self._socket)

    def __enter__(self) -> Self:
        with self._socket as sock:
            command = [sys.executable, "-P", "-m", __name__, str(sock.fileno()), str(self._run_dir)]
            self._process = subprocess.Popen(command, stdin=subprocess.PIPE, pass_fds=[sock.fileno()])
        return self

    def stay(self) -> None:
        """Until Ctrl-C, and say so."""
        with contextlib.suppress(KeyboardInterrupt):  # which may follow at once
            sys.stderr.write(f"page: {self.url} is served until Ctrl-C\n")
            self._process.wait()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        assert self._process.stdin is not None
        self._process.stdin.close()
        self._process.wait()


async def _show(sock: socket.socket, run_dir: Path) -> None:
    """Serve the run from its beginning until standard input ends."""
    over = asyncio.Event()
    asyncio.get_running_loop().add_reader(sys.stdin.fileno(), over.set)
    serving = asyncio.create_task(_begun(sock, run_dir), name="page")
    waiting = asyncio.create_task(over.wait(), name="page-over")
    await asyncio.wait([serving, waiting], return_when=asyncio.FIRST_COMPLETED)
    for task in (serving, waiting):
        task.cancel()
    await asyncio.wait([serving, waiting])
    if not serving.cancelled():
        serving.result()


async def _begun(sock: socket.socket, run_dir: Path) -> None:
    while True:
        if any((run_dir / name).exists() for name in ("live.json", "result.json", "failed.json")):
            break
        await asyncio.sleep(LOOK_EVERY)
    follower = Follower(await asyncio.to_thread(scene.read, run_dir))
    await asyncio.to_thread(follower.open)
    await serve(follower, sock, lambda url: None)


def main(descriptor: str, run_dir: str) -> int:
    """Serve, as the module says; whoever started this process decides when it ends, and not Ctrl-C."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    try:
        with socket.socket(fileno=int(descriptor)) as sock:
            asyncio.run(_show(sock, Path(run_dir)))
    except UserError as error:
        sys.stderr.write(f"vicinal: page: {error}\n")
        return 2
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
