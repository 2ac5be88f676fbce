"""The subprocess that serves a run's web page for ``vicinal run --page`` and ``page=True``.

A virtual-time run keeps its own process too busy to answer browsers. The parent opens the socket, so the URL
is known and a port conflict is reported before the run starts. The subprocess reads its token from standard
input, because all users can read arguments. When that input closes or has a further byte, it lets open tabs
fetch the end of the run and exits, so it cannot stay behind.
"""

import asyncio
import contextlib
import importlib.util
import os
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Self

from vicinal._base.system import children
from vicinal._base.system.portability import hide_reset_tracebacks
from vicinal._show.page import scene
from vicinal._show.page.event_stream import HAND_OVER_SECONDS, UpdateBroadcaster
from vicinal._show.page.run_follower import RunFollower
from vicinal._show.page.server import (
    MISSING_PACKAGES_MESSAGE,
    open_listening_socket,
    serve_until_cancelled,
    socket_url,
)
from vicinal.errors import UserError

if TYPE_CHECKING:
    import socket

# Seconds between two checks of whether the run has started, or the subprocess has exited.
POLL_SECONDS = 0.05


def require_server_packages() -> None:
    """Raise ``UserError`` if the extra ``page`` is not installed."""
    if importlib.util.find_spec("uvicorn") is None or importlib.util.find_spec("starlette") is None:
        raise UserError(MISSING_PACKAGES_MESSAGE)


class PageProcess:
    """Context manager that serves the page of a run from a subprocess.

    Args:
        run_dir: the run directory, which need not exist yet.
        port: the port to listen on; 0 selects a free one.
        token: what a browser must know.

    Raises:
        UserError: if the server packages are missing or the port is unavailable.
    """

    def __init__(self, run_dir: Path, port: int, token: str) -> None:
        require_server_packages()
        self._run_dir, self._socket = run_dir, open_listening_socket("127.0.0.1", port)
        self._token = token
        self.port: int = self._socket.getsockname()[1]
        self.url = socket_url(self._socket, token)

    def __enter__(self) -> Self:
        with self._socket as sock:
            command = [sys.executable, "-P", "-m", __name__, str(self._run_dir)]
            self._process = children.start_with_socket(command, sock)
        assert self._process.stdin is not None
        os.write(self._process.stdin.fileno(), f"{self._token}\n".encode())
        return self

    def serve_until_interrupt(self) -> None:
        """Print the URL and keep serving until Ctrl-C."""
        # Print inside this block, because the user may press Ctrl-C as soon as the URL appears.
        with contextlib.suppress(KeyboardInterrupt):
            sys.stderr.write(f"page: {self.url} is served until Ctrl-C\n")
            while self._process.poll() is None:  # on Windows, Ctrl-C would not interrupt ``wait``
                time.sleep(POLL_SECONDS)

    def hand_over_end(self) -> None:
        """Wait until the open tabs have the end of the run. Call ``stop`` afterwards."""
        assert self._process.stdin is not None
        # The server may have ended already, and the user may not want to wait.
        with contextlib.suppress(OSError, subprocess.TimeoutExpired, KeyboardInterrupt):
            os.write(self._process.stdin.fileno(), b"\n")
            self._process.wait(2 * HAND_OVER_SECONDS)
        self._process.kill()

    def stop(self) -> None:
        """End the server, even if a forked process still holds its standard input.

        One that is still starting ends at once. Otherwise, open tabs first get the end of the run.
        """
        self._process.terminate()
        self.__exit__(None, None, None)

    def __exit__(self, *exception: object) -> None:
        assert self._process.stdin is not None
        self._process.stdin.close()
        self._process.wait()


async def _serve_when_run_starts(sock: socket.socket, run_dir: Path) -> None:
    """Wait for the run to start, then serve its web page until standard input closes or has a byte."""
    stdin = await children.open_standard_input()
    token = (await stdin.readline()).decode().strip()
    waiting = asyncio.create_task(stdin.read(1), name="page-over")
    while not waiting.done() and not scene.has_started(run_dir):
        await asyncio.wait([waiting], timeout=POLL_SECONDS)
    if waiting.done():
        return
    follower = RunFollower(await asyncio.to_thread(scene.read_scene, run_dir))
    await asyncio.to_thread(follower.open)
    broadcaster = UpdateBroadcaster(follower)
    loop = asyncio.get_running_loop()
    signal.signal(signal.SIGTERM, lambda *_: loop.call_soon_threadsafe(stdin.feed_eof))
    serving = asyncio.create_task(
        serve_until_cancelled(broadcaster, sock, lambda url: None, token), name="page"
    )
    await asyncio.wait([serving, waiting], return_when=asyncio.FIRST_COMPLETED)
    if waiting.done():
        await broadcaster.hand_over_end()
    for task in (serving, waiting):
        task.cancel()
    await asyncio.wait([serving, waiting])
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    if not serving.cancelled():
        serving.result()


def main(descriptor: str, run_dir: str) -> int:
    """Run the server subprocess. Its parent decides when it stops."""
    try:
        with children.receive_socket(descriptor) as sock:
            hide_reset_tracebacks()
            asyncio.run(_serve_when_run_starts(sock, Path(run_dir)))
    except UserError as error:
        sys.stderr.write(f"vicinal: page: {error}\n")
        return 2
    return 0


if __name__ == "__main__":
    sys.exit(main(descriptor=sys.argv[2], run_dir=sys.argv[1]))
