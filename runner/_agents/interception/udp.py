"""The datagram endpoints of a simulated agent. A host is an agent's id, and no socket is opened."""

from __future__ import annotations

import asyncio
import contextvars
import errno
import itertools
import socket
from typing import TYPE_CHECKING, Any

from vicinal.runner._agents.call_sites import locate_agent_code
from vicinal.runner._agents.loop import OutsideSimulation

if TYPE_CHECKING:
    from collections.abc import Callable

    from vicinal.broker import codec
    from vicinal.node._async.port import Port
    from vicinal.runner._agents.loop import VirtualLoop

    Address = tuple[str, int]

DATAGRAM = "udp"  # the kind in a message's header, and the word of a datagram that the user has not named
_MAX_DATAGRAM_BYTES = 65_507  # as over IPv4
_FIRST_EPHEMERAL_PORT = 49_152
_LOCAL_HOSTS = ("", "localhost", "127.0.0.1", "::1", "0.0.0.0", "::")
_BROADCAST_HOSTS = ("<broadcast>", "255.255.255.255")


class UdpStack:
    """The endpoints of one incarnation. A datagram travels as the message (word, from port, to port, bytes).

    Args:
        name_kind: the user's ``datagram_kind``.
        on_unreachable: called with an address at which nothing can listen.
    Attributes:
        endpoints: the open transports, by port.
    """

    def __init__(
        self,
        port: Port,
        loop: VirtualLoop,
        name_kind: Callable[[bytes], str | None] | None,
        on_unreachable: Callable[[Address], None],
    ) -> None:
        self.host = port.config.agent
        self.loop = loop
        self.endpoints: dict[int, _Transport] = {}
        self._port = port
        self._name_kind = name_kind
        self._on_unreachable = on_unreachable
        self._ephemeral_ports = itertools.count(_FIRST_EPHEMERAL_PORT)

    async def create_datagram_endpoint(
        self,
        protocol_factory: Callable[[], asyncio.DatagramProtocol],
        local_addr: Address | None = None,
        remote_addr: Address | None = None,
        *,
        sock: object = None,
        **socket_options: object,
    ) -> tuple[asyncio.DatagramTransport, asyncio.DatagramProtocol]:
        """Replace the loop's method. The endpoint listens at the agent's id, whatever host it names."""
        if sock is not None:
            self.loop.interrupt(OutsideSimulation(f"a socket of its own (sock=){locate_agent_code()}"))
        number = int(local_addr[1] or 0) if local_addr else 0
        if number in self.endpoints:
            raise OSError(errno.EADDRINUSE, f"port {number} of agent {self.host} is already in use")
        number = number or next(free for free in self._ephemeral_ports if free not in self.endpoints)
        protocol = protocol_factory()
        transport = _Transport(self, number, remote_addr, protocol)
        self.endpoints[number] = transport
        self.loop.call_soon(protocol.connection_made, transport)
        await asyncio.sleep(0)
        return transport, protocol

    async def getaddrinfo(self, host: str | None, port: int | str | None, **hints: int) -> list[Any]:
        """Replace the loop's method. Every name resolves to itself."""
        address = (host or self.host, int(port or 0))
        return [(socket.AF_INET, hints.get("type") or socket.SOCK_DGRAM, hints.get("proto", 0), "", address)]

    def resolve(self, address: Address) -> Address:
        """Return an address as receivers see it, with the agent's id in place of a name for this machine."""
        host = address[0]
        is_local = host in _LOCAL_HOSTS and host not in self._port.config.out_neighbours
        return self.host if is_local else host, int(address[1])

    def send(self, source: int, address: Address, data: bytes) -> None:
        """Send a datagram from a port. As in UDP, one that cannot arrive is dropped without an error."""
        host, target = self.resolve(address)
        if host in self._port.config.out_neighbours or host in _BROADCAST_HOSTS:
            receiver = None if host in _BROADCAST_HOSTS else host
            self._port.send(receiver, (self._find_word(data), source, target, data), DATAGRAM)
        elif host == self.host and target in self.endpoints:
            self.endpoints[target].receive_soon(data, (host, source))
        elif not self._port.closed:
            self._port.dropped["unreachable"] += 1
            self._on_unreachable(address)

    def deliver(self, message: codec.Message) -> None:
        """Pass a neighbour's datagram to the endpoint at its port."""
        body: Any = message.body
        _, source, target, data = body
        if target in self.endpoints:
            self._port.count_received(message)
            self.endpoints[target].receive_soon(data, (message.src, source))
        else:
            self._port.dropped["closed-port"] += 1

    def _find_word(self, data: bytes) -> str:
        try:
            word = None if self._name_kind is None else self._name_kind(data)
            if not isinstance(word, str | None):
                raise TypeError(f"datagram_kind returned {word!r:.100}; expected a string or None")
        except Exception as error:  # the library must not take it for an error of the network
            self.loop.interrupt(error)
        return word or DATAGRAM


def describe_datagram(body: Any) -> str:
    """Return a datagram for a diagram: its word, its port, and its text or else its size."""
    word, _, target, data = body
    text = data.decode("latin-1")
    content = text if data and text.isascii() and text.isprintable() else f"{len(data):,} bytes"
    return f"{word!r} to port {target}, {content}"


class _Transport(asyncio.DatagramTransport):
    """One endpoint. With a ``peer`` it is connected, and receives only from there."""

    def __init__(
        self, stack: UdpStack, number: int, peer: Address | None, protocol: asyncio.DatagramProtocol
    ) -> None:
        self._stack = stack
        self._number = number
        self._peer = None if peer is None else stack.resolve(peer)
        self._protocol = protocol
        self._context = contextvars.copy_context()
        self._closing = False
        address = (stack.host, number)
        super().__init__(
            {"sockname": address, "peername": self._peer, "socket": _Socket(address, self._peer)}
        )

    def sendto(self, data: Any, addr: Any = None) -> None:
        if not isinstance(data, bytes | bytearray | memoryview):
            raise TypeError(f"data argument must be a bytes-like object, not {type(data).__name__!r}")
        address = addr or self._peer
        if address is None:
            raise ValueError("sendto: got no address, and the endpoint has no remote_addr")
        if len(data) > _MAX_DATAGRAM_BYTES:
            self._protocol.error_received(OSError(errno.EMSGSIZE, "Message too long"))
        elif not self._closing:
            self._stack.send(self._number, address, bytes(data))

    def receive_soon(self, data: bytes, sender: Address) -> None:
        if self._peer in (None, sender):
            self._stack.loop.call_soon(self._receive, data, sender, context=self._context)

    def _receive(self, data: bytes, sender: Address) -> None:
        if not self._closing:
            self._protocol.datagram_received(data, sender)

    def close(self) -> None:
        if not self._closing:
            self._closing = True
            del self._stack.endpoints[self._number]
            self._stack.loop.call_soon(self._protocol.connection_lost, None)

    abort = close

    def is_closing(self) -> bool:
        return self._closing

    def get_protocol(self) -> asyncio.BaseProtocol:
        return self._protocol

    def set_protocol(self, protocol: Any) -> None:
        self._protocol = protocol

    def get_write_buffer_size(self) -> int:
        return 0


class _Socket:
    """The transport's ``socket``, which libraries ask for its addresses, and on which they set options."""

    family = socket.AF_INET
    type = socket.SOCK_DGRAM

    def __init__(self, address: Address, peer: Address | None) -> None:
        self._address = address
        self._peer = peer

    def getsockname(self) -> Address:
        return self._address

    def getpeername(self) -> Address:
        if self._peer is None:
            raise OSError(errno.ENOTCONN, "the endpoint is not connected")
        return self._peer

    def setsockopt(self, *option: object) -> None:
        """Do nothing, because the options of a socket do not affect a simulated link."""
