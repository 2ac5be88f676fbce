"""The launcher that forks each host from a server that has done the imports; see ``fork_server``."""

import contextlib
import socket
from collections.abc import Sequence

from vicinal.runner._launch.launchers import fork_server, launcher


class ForkLauncher:
    """A ``Launcher`` that passes each host its end of a socket pair.

    Args:
        observer: receives the news about the hosts.
        modules: what the server imports before it forks.
        temporary: folders that the server removes when it exits, even if the runner was killed.
    """

    name = "fork server"

    def __init__(
        self, observer: launcher.HostObserver, modules: Sequence[str], temporary: Sequence[str]
    ) -> None:
        self._observer = observer
        self._has_started_hosts = False
        self._server = fork_server.acquire_fork_server()
        self._server.configure(modules, temporary)
        self.process = self._server.process

    async def start_hosts(self, hosts: Sequence[int]) -> None:
        if self._has_started_hosts:
            pairs = {host: socket.socketpair() for host in hosts}
            self._server.fork({host: child_end for host, (_, child_end) in pairs.items()})
            controls = [runner_end for runner_end, _ in pairs.values()]
        else:
            controls = self._server.control_sockets(len(hosts))  # a command may have forked them in advance
            self._has_started_hosts = True
        for host, control in zip(hosts, controls, strict=True):
            await self._observer.adopt_connection(host, control)

    async def follow_server(self) -> None:
        # Give asyncio a duplicate of the socket. The original is still needed for passing file descriptors,
        # which asyncio's streams cannot do.
        reader, writer = await launcher.open_streams(self._server.control.dup())
        try:
            async for message in launcher.read_messages(reader):
                if message["type"] == "forked":
                    self._server.release_socket(message["host"])
                    self._observer.note_start(message["host"], message["pid"], ready=True)
                else:
                    await self._observer.note_exit(message["host"], message["code"])
        finally:
            writer.close()
            await writer.wait_closed()

    def dismiss_server(self) -> None:
        with contextlib.suppress(OSError):  # the server may already have exited
            self._server.control.shutdown(socket.SHUT_WR)

    async def close(self) -> None:
        self._server.control.close()
        self._server.release_all_sockets()
