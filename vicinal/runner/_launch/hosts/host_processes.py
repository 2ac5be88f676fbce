"""Start and stop the host processes, each of which runs one or more agents, and exchange control messages
with them.
"""

import asyncio
import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from vicinal._base.system import children
from vicinal._base.tasks import cancel_and_wait
from vicinal.node._process.ending import STALL_SIGNAL
from vicinal.node._process.spawn_server import READY_MESSAGE
from vicinal.runner._launch.hosts.placement import assign_agents_to_hosts as assign_agents_to_hosts
from vicinal.runner._launch.launchers import launcher
from vicinal.runner._launch.launchers.fork_launcher import ForkLauncher
from vicinal.runner._launch.launchers.platform_support import uses_fork
from vicinal.runner._launch.launchers.spawn_launcher import SpawnLauncher

if TYPE_CHECKING:
    import socket

# Seconds to wait for the agent processes to exit after their control sockets are closed. Their parent, the
# launcher's server, kills any that remain before this time is up.
LEAVE_TIMEOUT = 6.0
# Seconds that each host adds to the wait for the user's code to end, because all hosts end at once.
_EXIT_SECONDS_PER_HOST = 0.05
# A host that takes longer is interrupted twice, since a step and then an exit handler may be stuck. These are
# the seconds that it gets after each, before it is killed.
_INTERRUPT_SECONDS = (1.0, 1.0)
# This limits the bytes queued for a paused agent process. Above the limit, the runner drops telemetry
# acknowledgements for that process. Nothing is lost: its agents retransmit the telemetry, and the recorder
# acknowledges it again.
MAX_SEND_BUFFER = 1 << 20
# Seconds for which a host's imports are no stall. After that, the ordinary limit ends a host that hangs.
MAX_START_SECONDS = 60.0

type ControlMessage = dict[str, Any]


class HostProcesses:
    """The processes that run the agents (hosts), and the launcher that creates them. The runner controls
    each process through a socket.

    Args:
        count: number of hosts.
        on_message: called with (host, message) for every line that a host sends.
        on_end: called with (host, exit code) when a host exits. The code is negative for a signal.
        on_lost: called with a reason if the launcher's server exits unexpectedly.
        played: modules to import before the agents start.
        temporary: folders that the launcher's server removes when it exits, even if the runner was killed.

    Attributes:
        pids: host -> process id, for running hosts.
        all_forked: set once every host is ready for its start message, or has exited.
        exit_seconds: how long ``close`` waits for the user's code to end, or 0 if the hosts run none.
        on_slow_exit: called with the hosts that take longer, before they are interrupted.
        on_user_code_end: called after that wait, while the ``temporary`` folders still exist.
    """

    def __init__(
        self,
        count: int,
        on_message: Callable[[int, ControlMessage], None],
        on_end: Callable[[int, int], None],
        on_lost: Callable[[str], None],
        played: Sequence[str] = (),
        temporary: Sequence[str] = (),
    ) -> None:
        self.pids: dict[int, int] = {}
        self.all_forked = asyncio.Event()
        self.exit_seconds = 0.0
        self.on_slow_exit: Callable[[list[int]], None] = lambda hosts: None
        self.on_user_code_end: Callable[[], None] = lambda: None
        self._count = count
        self._modules = played
        self._temporary = temporary
        self._on_message = on_message
        self._on_end = on_end
        self._on_lost = on_lost
        self._launcher: launcher.Launcher | None = None
        self._following: asyncio.Task[None] | None = None
        self._writers: dict[int, asyncio.StreamWriter] = {}
        self._readers: dict[int, asyncio.Task[None]] = {}
        self._unsent: dict[int, list[bytes]] = {}  # the messages for hosts that have yet to connect
        self._starting = set(range(count))
        self._last_start = time.monotonic()
        self._closing = False

    async def start(self) -> None:
        """Have the agent processes created. Each then waits for the runner to send its configuration.

        Raises:
            UserError: if this system cannot use the chosen launcher.
        """
        create_launcher = ForkLauncher if uses_fork() else SpawnLauncher
        self._launcher = create_launcher(self, self._modules, self._temporary)
        self._unsent = {host: [] for host in range(self._count)}
        try:
            await self._launcher.start_hosts(range(self._count))
        finally:
            self._following = asyncio.create_task(self._follow_server(self._launcher), name="launcher")

    async def restart(self, host: int) -> None:
        """Replace a host process that has exited. The new process waits for a start message."""
        assert self._launcher is not None
        if host in self._writers:
            self._writers.pop(host).close()
        self._unsent[host] = []
        self._starting.add(host)
        self._last_start = time.monotonic()
        await self._launcher.start_hosts([host])

    def are_starting(self) -> bool:
        """Return whether a host that was recently started or restarted is not yet ready."""
        return bool(self._starting) and time.monotonic() < self._last_start + MAX_START_SECONDS

    def send(self, host: int, message: ControlMessage, *, if_room: bool = False) -> None:
        """Send a message to a host, unless the host has exited.

        Args:
            host: the host's index.
            message: JSON-serialisable data.
            if_room: drop the message if more than ``MAX_SEND_BUFFER`` bytes are already buffered.
        """
        writer = self._writers.get(host)
        if writer is None:
            if host in self._unsent and not if_room:
                self._unsent[host].append(launcher.encode_message(message))
            return
        if writer.is_closing() or (if_room and writer.transport.get_write_buffer_size() > MAX_SEND_BUFFER):
            return
        writer.write(launcher.encode_message(message))

    def send_to_all(self, message: ControlMessage) -> None:
        """Send a message to every host."""
        for host in range(self._count):
            self.send(host, message)

    def signal_all(self, number: int) -> None:
        """Send a signal to each host that is running."""
        for pid in self.pids.values():
            children.send_signal(pid, number)

    async def close(self) -> None:
        """Stop the agent processes by closing their control sockets, and wait until every process has ended.

        Safe to call twice.
        """
        if self._closing or self._launcher is None:
            return
        self._closing = True
        for writer in self._writers.values():
            writer.close()
        try:
            if self.exit_seconds:
                await self._let_user_code_end()
                self.on_user_code_end()
        finally:
            self._launcher.dismiss_server()
        try:
            async with asyncio.timeout(LEAVE_TIMEOUT):
                await launcher.wait_for_exit(self._launcher.process)
        except TimeoutError:
            self._kill_hosts()
            self._launcher.process.kill()
            await launcher.wait_for_exit(self._launcher.process)
        if self._following is not None:
            await cancel_and_wait([self._following])
        await self._launcher.close()
        for task in self._readers.values():
            task.cancel()
        closing = [writer.wait_closed() for writer in self._writers.values()]
        await asyncio.gather(*self._readers.values(), *closing, return_exceptions=True)

    async def _let_user_code_end(self) -> None:
        await self._wait_for_exits(self.exit_seconds + _EXIT_SECONDS_PER_HOST * len(self.pids))
        if not (stuck := self._list_running_hosts()):
            return
        self.on_slow_exit(stuck)
        if STALL_SIGNAL is not None:
            for seconds in _INTERRUPT_SECONDS:
                self.signal_all(STALL_SIGNAL)
                await self._wait_for_exits(seconds)
        self._kill_hosts()

    async def _wait_for_exits(self, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        while self._list_running_hosts() and time.monotonic() < deadline:  # noqa: ASYNC110  # several causes
            await asyncio.sleep(0.005)

    def _list_running_hosts(self) -> list[int]:
        """Return the hosts that may be running the user's code, and whose exit will be reported."""
        is_server_gone = self._following is None or self._following.done()
        return [] if is_server_gone else sorted(self.pids.keys() - self._starting)

    # -- the launcher's news (``HostObserver``) --------------------------------------------------------

    async def adopt_connection(self, host: int, control: socket.socket) -> None:
        reader, writer = await launcher.open_streams(control)
        self._writers[host] = writer
        self._readers[host] = asyncio.create_task(self._listen(host, reader, writer), name=f"host-{host}")
        unsent = self._unsent.pop(host, [])
        if self._closing:
            writer.close()
        elif unsent:
            writer.write(b"".join(unsent))

    def note_start(self, host: int, pid: int, *, ready: bool) -> None:
        self.pids[host] = pid
        if ready:
            self._stop_awaiting(host)

    async def note_exit(self, host: int, code: int) -> None:
        self.pids.pop(host, None)
        self._unsent.pop(host, None)
        if host in self._readers:
            # Read the host's remaining messages before reporting its exit.
            await asyncio.wait({self._readers[host]}, timeout=1.0)
        if not self._closing:
            self._on_end(host, code)
        self._stop_awaiting(host)

    def _stop_awaiting(self, host: int) -> None:
        self._starting.discard(host)
        if not self._starting:
            self.all_forked.set()

    def _kill_hosts(self) -> None:
        self.signal_all(children.SIGKILL)

    async def _listen(self, host: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            async for message in launcher.read_messages(reader):
                if message == READY_MESSAGE:
                    self._stop_awaiting(host)
                else:
                    self._on_message(host, message)
        except Exception as error:
            # Report a failing callback or invalid JSON, which would otherwise end this task silently.
            self._on_lost(f"cannot read from host {host}: {type(error).__name__}: {error}")
            raise
        writer.close()  # a spawned host waits for this before it exits

    async def _follow_server(self, hosts_launcher: launcher.Launcher) -> None:
        await hosts_launcher.follow_server()
        if self._closing:
            return
        code = await launcher.wait_for_exit(hosts_launcher.process)
        if code or self.pids or self._starting:
            self._kill_hosts()
            server = f"the {hosts_launcher.name} of the agents (process {hosts_launcher.process.pid})"
            self._on_lost(f"{server} ended with code {code}")
