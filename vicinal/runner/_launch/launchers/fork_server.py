"""Start and control the fork server (``vicinal.node.__main__``). That process imports the agents' code once
and then forks the processes that run the agents (hosts).

The server's imports take half as long as the runner's. Commands start it early with ``prestart_fork_server``,
so that both import in parallel. This module must therefore import nothing heavy.
"""

import contextlib
import json
import os
import socket
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from itertools import batched

from vicinal._caller.threads.hidden_interrupts import defer_interrupts
from vicinal.runner._launch.launchers import launcher
from vicinal.runner._launch.launchers.platform_support import require_fork_support

# The maximum number of file descriptors in one message to the fork server. It matches the number that the
# server reads at once.
_SOCKETS_PER_MESSAGE = 64

_prestarted: list[ForkServer] = []


class ForkServer:
    """A running fork server. It exits when ``control`` is closed.

    Attributes:
        process: the server process.
        control: socket for sending commands and receiving fork and exit notifications.
    """

    def __init__(self) -> None:
        require_fork_support()
        self._host_controls: list[socket.socket] = []
        self._in_flight: dict[int, socket.socket] = {}
        self._environment = launcher.build_agent_environment()
        self._folder = _find_working_directory()
        self._is_configured = False
        self.control, child_end = socket.socketpair()
        with child_end:
            self.process = subprocess.Popen(
                # Python's -P flag keeps a folder named `node` in the working directory from shadowing
                # vicinal's package.
                [sys.executable, "-P", "-m", "vicinal.node", str(child_end.fileno())],
                pass_fds=[child_end.fileno()],
                stdin=subprocess.DEVNULL,
                env=self._environment,
                # With a new session, Ctrl-C reaches only the runner, which then stops the agent processes.
                start_new_session=True,
            )

    @property
    def is_outdated(self) -> bool:
        """Whether the server is still unused and lacks a change of the environment or of the folder.

        A module of the user's may make one while the scenario is loaded.
        """
        if self._is_configured:
            return False
        is_elsewhere = self._folder != _find_working_directory()
        return is_elsewhere or self._environment != launcher.build_agent_environment()

    def configure(self, played: Sequence[str], temporary: Sequence[str] = ()) -> None:
        """Tell the fork server which modules to preload, which folders to remove at exit, and which limit
        on open files to use.
        """
        import resource

        self._is_configured = True
        files = resource.getrlimit(resource.RLIMIT_NOFILE)
        order = {"played": played, "temporary": temporary, "files": files}
        # Ignore a broken connection, because the task that reads this socket reports the fork server's exit.
        with contextlib.suppress(ConnectionError):
            self.control.sendall(json.dumps(order).encode() + b"\n")

    def control_sockets(self, count: int) -> list[socket.socket]:
        """Return the sockets through which the runner controls the agent processes, one per process. If fewer
        than ``count`` processes exist, fork the missing ones first.
        """
        pairs = {host: socket.socketpair() for host in range(len(self._host_controls), count)}
        self._host_controls += [runner_end for runner_end, _ in pairs.values()]
        self.fork({host: child_end for host, (_, child_end) in pairs.items()})
        return self._host_controls

    def fork(self, hosts: Mapping[int, socket.socket]) -> None:
        """Ask the fork server to create one agent process for each control socket.

        This process's copies of the sockets stay open until ``release_socket``, because macOS may shut a
        socket down if only an unread message refers to it.
        """
        self._in_flight.update(hosts)
        for batch in batched(hosts.items(), _SOCKETS_PER_MESSAGE, strict=False):
            numbers = "".join(f"{host}\n" for host, _ in batch).encode()
            # Ignore a broken connection, because the task that reads this socket reports the fork server's
            # exit.
            with contextlib.suppress(ConnectionError):
                socket.send_fds(self.control, [numbers], [control.fileno() for _, control in batch])

    def release_socket(self, host: int) -> None:
        """Close this process's copy of a host's socket, after the server has reported the fork."""
        self._in_flight.pop(host).close()

    def release_all_sockets(self) -> None:
        """Close the copies of the sockets whose fork is of no more interest."""
        for host in list(self._in_flight):
            self.release_socket(host)

    def stop_unused(self) -> None:
        """Stop a fork server that no run has used, and any host processes that it has already forked."""
        for control in (*self._host_controls, self.control):
            control.close()
        self.release_all_sockets()
        # Kill the fork server only if it has no child processes. Otherwise it must stay alive to reap them.
        if not self._host_controls:
            self.process.kill()
        self.process.wait()


def _find_working_directory() -> str | None:
    try:
        return os.getcwd()
    except FileNotFoundError:  # it has been deleted
        return None


def acquire_fork_server() -> ForkServer:
    """Return a fork server, the process that forks a run's agent processes. Use the one that
    ``prestart_fork_server()`` started in advance, unless it is outdated, or else start a new one.
    """
    return _prestarted.pop() if _prestarted and not _prestarted[-1].is_outdated else ForkServer()


@contextlib.contextmanager
def prestart_fork_server() -> Iterator[ForkServer]:
    """Start a fork server in advance for the next run. If no run has taken it by the end of the ``with``
    block, stop it.
    """
    try:
        with defer_interrupts():  # amid ``Popen``, one would leave a process that nobody knows
            _prestarted.append(ForkServer())
        yield _prestarted[-1]
    finally:
        while _prestarted:
            _prestarted.pop().stop_unused()
