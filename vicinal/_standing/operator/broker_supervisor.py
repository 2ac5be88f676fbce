"""``vicinal network broker``: keep a network's broker running, and reload it when its folder changes."""

import asyncio
import contextlib
import os
import signal
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal._base.spelling import format_count
from vicinal._base.user_errors import as_user_error
from vicinal._standing.operator.network_folder import (
    CERTIFICATE_FILE,
    KEY_FILE,
    NetworkFolder,
    replace_file_atomically,
)
from vicinal._standing.service.state_folder import file_version
from vicinal.broker import embedded, tls
from vicinal.broker._guarded_server import GuardedServer
from vicinal.broker.transport import Address, BadCertificate, BrokerError
from vicinal.errors import UserError

if TYPE_CHECKING:
    from pathlib import Path

# The text that each broker program logs when it is ready for connections.
_READY_LOG_LINE = {"nats": "Server is ready", "mosquitto": " running"}
# The text that it logs when it has received a new configuration.
_RELOADED_LOG_LINE = {"nats": "Reloaded server configuration", "mosquitto": "Reloading config"}
# Seconds between two checks for changes to the network's members.
_POLL_FOLDER = 0.2
# Seconds between two checks for an awaited line in the server's log.
_POLL_LOG = 0.01


async def serve_network_broker(
    path: Path,
    program: embedded.Server | None,
    listen: str | None,
    report: Callable[[str], None],
    reload: asyncio.Event | None = None,
) -> None:
    """Run the broker of the network folder ``path`` until cancelled. Restart the server if it fails.

    Args:
        path: a folder made by ``vicinal network init``.
        program: the server program; None selects the one in the network file.
        listen: the address to listen on; None selects the one given to ``vicinal network init``.
        report: called with a line of text after each start, reload and failure.
        reload: when it is set, the folder is read again even if the network file has not changed.
    Raises:
        UserError: if the server cannot be started.
    """
    folder = NetworkFolder.open(path)
    broker = _NetworkBrokerSupervisor(
        folder,
        program or folder.network.spec.broker.server,
        listen or folder.listen,
        report,
        reload or asyncio.Event(),
    )
    with as_user_error(BrokerError):
        while True:
            report(f"restarting the broker, because {await broker.run()}")
            await asyncio.sleep(_POLL_FOLDER)  # a server that keeps failing must not occupy a processor


class _NetworkBrokerSupervisor:
    """A supervisor that runs a broker with the newest valid configuration from a network folder."""

    def __init__(
        self,
        folder: NetworkFolder,
        program: embedded.Server,
        host: str,
        report: Callable[[str], None],
        reload: asyncio.Event,
    ) -> None:
        self._folder = folder
        self._program = program
        self._report = report
        self._address = Address(host, folder.address.port)
        self._version, self._reload_requested = folder.version, reload
        # The server gets copies of the last valid certificate and key, so that a mistake cannot stop it.
        self._tls_files: dict[str, bytes] = {}

    async def run(self) -> str:
        """Start the server and reload its configuration as needed. When the server fails, return the
        reason.
        """
        binary = embedded.find_server(self._program)
        embedded.find_free_port(self._address.host, self._address.port)
        server = GuardedServer(self._address)
        try:
            await server.start(
                [binary, "-c", self._write_configuration(server)], GOMAXPROCS=embedded.choose_gomaxprocs()
            )
            if not await _wait_for_log(server, _READY_LOG_LINE[self._program], 0):
                raise BrokerError(f"{self._program} did not start; its log:\n{server.log_tail}")
            self._report(
                f"serving {self._describe()} at {self._folder.address} "
                f"({self._program}, process {server.pid}, listening on {self._address.host})"
            )
            while not (server.ended.done() or server.unstored.done()):
                await asyncio.wait({server.ended}, timeout=_POLL_FOLDER)
                if self._reread_folder() and not await self._reload(server):
                    return f"it did not reload its configuration; its log:\n{server.log_tail}"
            if server.ended.done():
                return server.ended.result()
            return f"it cannot store retained messages: {server.unstored.result()}"
        finally:
            await server.stop_and_clean_up()

    def _reread_folder(self) -> bool:
        """Read the network folder again if it has changed or on request. Return whether that succeeded."""
        version = file_version(self._folder.file)
        if version == self._version and not self._reload_requested.is_set():
            return False
        self._reload_requested.clear()
        self._version = version
        try:
            self._folder = NetworkFolder.open(self._folder.path)
        except UserError as error:
            self._report(f"{error}; the previous configuration stays in force")
            return False
        return True

    async def _reload(self, server: GuardedServer) -> bool:
        """Make the server apply the current users, permissions and certificate, and return whether it did."""
        if server.ended.done():
            return False
        self._write_configuration(server)
        before = server.log.count(_RELOADED_LOG_LINE[self._program])
        # If the server has exited, ignore the error here. The wait for its log below detects the exit.
        with contextlib.suppress(ProcessLookupError):
            os.kill(server.pid, signal.SIGHUP)
        if reloaded := await _wait_for_log(server, _RELOADED_LOG_LINE[self._program], before):
            self._report(f"reloaded {self._describe()}")
        return reloaded

    def _write_configuration(self, server: GuardedServer) -> str:
        """Write the configuration into the server's private directory, and return the main file's path."""
        self._reread_certificate()
        for name, content in self._tls_files.items():
            replace_file_atomically(server.directory / name, content)
        files = self._folder.server_files(self._program, self._address.host, server.directory)
        for name, text in files.items():
            replace_file_atomically(server.directory / name, os.fsencode(text))
        return str(server.directory / f"{self._program}.conf")

    def _reread_certificate(self) -> None:
        if not self._folder.address.tls:
            return
        cert, key = (self._folder.path / name for name in (CERTIFICATE_FILE, KEY_FILE))
        try:
            files = {path.name: path.read_bytes() for path in (cert, key)}
            if self._tls_files and files != self._tls_files:
                tls.context(replace(self._folder.address, ca=None, cert=str(cert), key=str(key)))
        except (OSError, BadCertificate) as error:
            cause = f"{error.filename}: {error.strerror}" if isinstance(error, OSError) else str(error)
            if not self._tls_files:
                raise UserError(f"{cause}; expected the broker's certificate and key") from None
            self._report(f"{cause}; the previous certificate stays in force")
        else:
            self._tls_files = files

    def _describe(self) -> str:
        config = self._folder.network.config
        return f"{config.name} with {format_count(len(config.neighbours), 'member')}"


async def _wait_for_log(server: GuardedServer, text: str, count: int) -> bool:
    """Wait until the server logs ``text`` again. ``count`` is the number of times that its log contained
    ``text`` before.

    Return False if the server exits or takes too long.
    """
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(embedded.START_TIMEOUT):
            while not server.ended.done():
                if server.log.count(text) != count:
                    return True
                await asyncio.wait({server.ended}, timeout=_POLL_LOG)
    return False
