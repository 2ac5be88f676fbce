"""The Unix sockets of ``run_program``, on a machine where no other process runs."""

import errno
import os
import socket
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, NoReturn

from vicinal._explore.interception.sockets import SimulatedSocket

if TYPE_CHECKING:
    from vicinal._explore.interception.sockets import Buffer


def _raise_not_connected() -> NoReturn:
    raise OSError(errno.ENOTCONN, "no daemon is simulated on a Unix socket; use a fake")


class UnixSocket(SimulatedSocket):
    """A socket that nobody calls. It serves as a lock, and drops datagrams, such as those to syslog."""

    family = getattr(socket, "AF_UNIX", socket.AF_UNSPEC)  # Windows lacks it
    type = socket.SOCK_STREAM  # unless the table sets another
    _path: Any = ""
    _has_sent = False

    def is_ready(self, *, writing: bool) -> bool:
        return writing

    def bind(self, address: object) -> None:
        if any(isinstance(one, UnixSocket) and one._path == address for one in self._table.open.values()):
            raise OSError(errno.EADDRINUSE, os.strerror(errno.EADDRINUSE))
        self._path = address

    def getsockname(self) -> Any:
        return self._path

    def listen(self, backlog: int = 0) -> None:
        """Do nothing."""

    def recvfrom(self, size: int = 0, flags: int = 0) -> NoReturn:
        if self._has_sent or self.type != socket.SOCK_DGRAM:  # it would wait for an answer in vain
            _raise_not_connected()
        self.accept(flags)

    def accept(self, flags: int = 0) -> NoReturn:
        self._require_ready(writing=False, flags=flags)
        raise AssertionError("a Unix socket is never ready for reading")

    def getpeername(self) -> NoReturn:
        _raise_not_connected()

    def shutdown(self, how: int) -> None:
        """Do nothing."""

    def connect(self, address: object) -> None:
        if self.type != socket.SOCK_DGRAM:
            raise OSError(errno.ECONNREFUSED, f"no daemon is simulated at {address!r:.100}; use a fake")

    def send(self, data: Buffer, *flags_and_address: object) -> int:
        if self.type != socket.SOCK_DGRAM:
            _raise_not_connected()
        self._has_sent = True
        return memoryview(data).nbytes

    sendto = sendall = send

    def sendmsg(self, buffers: Iterable[Buffer], *ancillary_flags_and_address: object) -> int:
        return sum(map(self.send, buffers))

    def _release(self) -> None:
        """Do nothing, because only open sockets have a path."""
