"""Start and monitor a server through the guard process in ``broker/guard.py``."""

import asyncio
import contextlib
import os
import shutil
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._base.system import children
from vicinal._base.system.portability import is_posix
from vicinal.broker import _temp_directory as place
from vicinal.broker.transport import BrokerError

if TYPE_CHECKING:
    from vicinal.broker.transport import Address

# Seconds to wait for the server to stop. The guard process itself sends SIGKILL after 3 s.
_STOP_TIMEOUT = 6.0
_MAX_QUOTED_LOG_CHARS = 2000


class GuardedServer:
    """A server and its guard process. The server stops when this process ends, even by SIGKILL.

    Args:
        address: the address on which the server will listen.
        avoid: a folder to use for the private directory only as a last resort.
    Attributes:
        address: the server's address.
        directory: the server's private directory, which the guard removes.
        pid: the server's process id.
        ended: a future for the reason why the server exited.
        unstored: a future for the log line in which the server reports a store failure.
    Raises:
        BrokerError: if the private directory cannot be created.
    """

    def __init__(self, address: Address, avoid: Path | None = None) -> None:
        self.address = address
        self.directory = place.create_private_directory(avoid)
        self.pid = 0
        self.ended: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self.unstored: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self._guard: asyncio.subprocess.Process | None = None
        self._lifeline = -1
        self._watch: asyncio.Task[None] | None = None

    @property
    def log(self) -> str:
        text = ""
        for name in ("log.before", "log"):
            with contextlib.suppress(OSError):
                text += (self.directory / name).read_text("utf-8", "replace")
        return text

    @property
    def log_tail(self) -> str:
        return self.log[-_MAX_QUOTED_LOG_CHARS:].strip() or "(it printed nothing)"

    async def start(self, command: list[str], **environment: str) -> None:
        """Start the guard process, which starts the server.

        Args:
            command: the server's binary and arguments.
            environment: default environment variables. This process's variables take precedence.
        Raises:
            BrokerError: if the binary cannot be executed.
        """
        guard = str(Path(__file__).with_name("guard.py"))
        read_end, self._lifeline = os.pipe()
        _lifelines.add(self._lifeline)
        try:
            spawning = asyncio.ensure_future(
                asyncio.create_subprocess_exec(
                    *(sys.executable, "-I", "-S", guard, str(self.directory), *command),
                    stdin=read_end,
                    stdout=asyncio.subprocess.PIPE,
                    env={**environment, **os.environ},
                    # Ctrl-C must reach only the runner, which stops the broker last.
                    **children.SHIELD_FROM_CTRL_C,
                )
            )
            try:
                # Protect the guard process's launch from cancellation. Cancelling it would kill the guard and
                # leave the broker server running unsupervised.
                self._guard = await asyncio.shield(spawning)
            except asyncio.CancelledError:
                self._guard = await spawning
                raise
        finally:
            os.close(read_end)
        reply = await self._read_guard_line()
        if reply[0] != "pid":
            raise BrokerError(f"cannot start the broker: {reply[1]}")
        self.pid = int(reply[1])
        self._watch = asyncio.create_task(self._watch_guard(), name="embedded-broker")

    async def kill_server(self) -> None:
        """Kill the server and wait for its exit, but keep its directory."""
        if not self.ended.done():
            _kill(self.pid)
            async with asyncio.timeout(_STOP_TIMEOUT):
                await asyncio.wait({self.ended})

    async def stop_and_clean_up(self) -> None:
        """Stop the server, wait for its exit and remove its directory."""
        if self._lifeline >= 0:
            _lifelines.discard(self._lifeline)
            os.close(self._lifeline)  # EOF on standard input makes the guard process stop the server
            self._lifeline = -1
        try:
            if self._guard is not None:
                async with asyncio.timeout(_STOP_TIMEOUT):
                    if self._watch is not None:
                        await self._watch
                    await self._guard.wait()
        except TimeoutError:
            for pid in (self.pid, self._guard.pid if self._guard is not None else 0):
                _kill(pid)
        finally:
            shutil.rmtree(self.directory, ignore_errors=True)
            if not self.ended.done():
                self.ended.set_result("it was stopped")

    async def _watch_guard(self) -> None:
        keyword, argument = await self._read_guard_line()
        while keyword == "unstored":
            if not self.unstored.done():
                self.unstored.set_result(argument)
            keyword, argument = await self._read_guard_line()
        if self._lifeline < 0:
            reason = "it was stopped"
        elif keyword == "exit":
            reason = f"it ended with exit code {argument}; the end of its log:\n{self.log_tail}"
        else:
            reason = "its guard process was killed"
            _kill(self.pid)
        self.ended.set_result(reason)

    async def _read_guard_line(self) -> tuple[str, str]:
        """Read one (keyword, argument) line from the guard process. The keyword is empty at EOF."""
        assert self._guard is not None
        assert self._guard.stdout is not None
        keyword, _, argument = (await self._guard.stdout.readline()).decode().strip().partition(" ")
        return keyword, argument or "its guard process ended"


def _kill(pid: int) -> None:
    if pid:
        children.send_signal(pid, children.SIGKILL)


# This process holds one pipe to each guard process, and a guard stops its broker when that pipe closes. A
# forked child must close its copies of the pipes, or the brokers would outlive this process. A child that
# calls exec closes them automatically.
_lifelines: set[int] = set()


def _close_lifelines() -> None:
    for lifeline in _lifelines:
        os.close(lifeline)
    _lifelines.clear()


if is_posix():
    os.register_at_fork(after_in_child=_close_lifelines)
