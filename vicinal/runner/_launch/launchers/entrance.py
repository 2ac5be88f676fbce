"""A loopback port through which one spawned process connects to the runner."""

import asyncio
import contextlib
import hmac
import secrets
import socket

from vicinal._base.tasks import cancel_and_wait
from vicinal.node._process.ticket import GREETING, LOOPBACK, SECRET_BYTES, Ticket

# The number of connections that may be silent at once. One more displaces the oldest, so that strangers
# cannot use up the runner's files. The expected process greets as soon as it has connected.
MAX_SILENT_CONNECTIONS = 8
# The pause after a failure to accept, which may last, as when the runner has no free files.
_RETRY_SECONDS = 0.01


class Entrance:
    """A port that admits only the holder of its ticket, and closes behind it.

    Any local program can connect. It is sent nothing, and the expected process never waits for it.

    Attributes:
        ticket: what the process needs for ``connect_to_runner``.
    Raises:
        OSError: if no port can be opened.
    """

    def __init__(self) -> None:
        self._secret = secrets.token_bytes(SECRET_BYTES)
        self._reply = secrets.token_bytes(SECRET_BYTES)
        self._listener = socket.create_server((LOOPBACK, 0))
        self._listener.setblocking(False)
        self._visitors: dict[socket.socket, asyncio.Task[None]] = {}
        self._admitted: asyncio.Future[tuple[socket.socket, int]] = asyncio.get_running_loop().create_future()
        port = self._listener.getsockname()[1]
        self.ticket = Ticket(port=port, secret=self._secret.hex(), reply=self._reply.hex())

    async def admit(self) -> tuple[socket.socket, int]:
        """Wait for the ticket's holder, close the port, and return the connection and the process id."""
        accepting = asyncio.create_task(self._accept_visitors(), name="entrance")
        try:
            control, pid = await self._admitted
        finally:
            await cancel_and_wait([accepting, *self._visitors.values()])
        del self._visitors[control]
        self.close()
        return control, pid

    def close(self) -> None:
        """Close the port, and every connection that ``admit`` has not returned. It must not be running."""
        for sock in (self._listener, *self._visitors):
            sock.close()

    async def _accept_visitors(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            try:
                visitor, _ = await loop.sock_accept(self._listener)
            except OSError:  # such as a stranger that has already reset its connection
                await asyncio.sleep(_RETRY_SECONDS)
                continue
            visitor.setblocking(False)
            self._visitors[visitor] = asyncio.create_task(self._check_greeting(visitor), name="greeting")
            await asyncio.sleep(0)  # read a greeting that has arrived, before others can displace it
            if len(self._visitors) > MAX_SILENT_CONNECTIONS:
                await self._drop_oldest_visitor()

    async def _check_greeting(self, visitor: socket.socket) -> None:
        with contextlib.suppress(OSError):  # the visitor has gone
            secret, pid = GREETING.unpack(await _read_exactly(visitor, GREETING.size))
            if hmac.compare_digest(secret, self._secret) and not self._admitted.done():
                visitor.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                visitor.send(self._reply)  # it fits into the empty buffer
                self._admitted.set_result((visitor, pid))
                return
        del self._visitors[visitor]
        visitor.close()

    async def _drop_oldest_visitor(self) -> None:
        visitor, checking = next(iter(self._visitors.items()))
        if checking.cancel():
            await asyncio.wait({checking})
            del self._visitors[visitor]
            visitor.close()


async def _read_exactly(sock: socket.socket, count: int) -> bytes:
    data = b""
    while len(data) < count:
        piece = await asyncio.get_running_loop().sock_recv(sock, count - len(data))
        if not piece:
            raise ConnectionAbortedError
        data += piece
    return data
