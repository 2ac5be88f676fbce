"""The datagram endpoints of a simulated agent. A host is an agent's id or its IP address.

255.255.255.255 reaches all neighbours, and localhost the agent itself. An endpoint shows IP addresses if it
has ``sock=`` or was addressed by one, and otherwise ids.
"""

import asyncio
import contextvars
import errno
import itertools
import socket
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Protocol, override

if TYPE_CHECKING:
    from vicinal._explore.interception.addresses import Address, Resolver
    from vicinal._explore.scheduling.loop import VirtualLoop
    from vicinal.broker import codec
    from vicinal.node._async.port import Port

DATAGRAM = "udp"  # the kind in a message's header, and the word of a datagram that the user has not named
_DATAGRAM_TO_IP = "udp-ip"  # the kind of one that was sent to an IP address
DATAGRAM_KINDS = (DATAGRAM, _DATAGRAM_TO_IP)
_MAX_DATAGRAM_BYTES = 65_507  # as over IPv4
_FIRST_EPHEMERAL_PORT = 49_152
_BROADCAST_HOSTS = ("<broadcast>", "255.255.255.255")


class _Receiver(Protocol):
    def receive_soon(self, data: bytes, sender: Address, *, by_ip: bool) -> None:
        """Take a datagram. ``by_ip`` tells whether it was sent to an IP address rather than to an id."""


class UdpStack:
    """The endpoints of one incarnation. A datagram travels as the message (word, from port, to port, bytes).

    Args:
        name_kind: the user's ``datagram_kind``.
        on_unreachable: called with a description of a datagram that no link can carry.
    Attributes:
        endpoints: the open transports and sockets, by port.
        resolved_hosts: the answers of ``getaddrinfo`` for UDP so far.
    """

    def __init__(
        self,
        port: Port,
        loop: VirtualLoop,
        resolver: Resolver,
        name_kind: Callable[[bytes], str | None] | None,
        on_unreachable: Callable[[str], None],
    ) -> None:
        self.host = port.config.agent
        self.loop = loop
        self.resolver = resolver
        self.endpoints: dict[int, _Receiver] = {}
        self.resolved_hosts: set[str] = set()
        self._port = port
        self._name_kind = name_kind
        self._on_unreachable = on_unreachable
        self._ephemeral_ports = itertools.count(_FIRST_EPHEMERAL_PORT)

    async def create_datagram_endpoint(
        self,
        protocol_factory: Callable[[], asyncio.DatagramProtocol],
        local_addr: Address | None = None,
        remote_addr: Address | None = None,
    ) -> tuple[asyncio.DatagramTransport, asyncio.DatagramProtocol]:
        """Replace the loop's method. The endpoint listens at the agent's id, whatever host it names."""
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
        protocol = hints.get("proto", 0)
        kinds = [hints.get("type") or socket.SOCK_DGRAM]
        if socket.SOCK_DGRAM in kinds:
            self.resolved_hosts.add(address[0])
        if not hints.get("type") and protocol != socket.IPPROTO_UDP:
            kinds.append(socket.SOCK_STREAM)
        return [(socket.AF_INET, kind, protocol, "", address) for kind in kinds]

    def send(self, source: int, address: Address, data: bytes) -> None:
        """Send a datagram from a port. As in UDP, one that cannot arrive is dropped without an error."""
        if len(data) > _MAX_DATAGRAM_BYTES:
            raise OSError(errno.EMSGSIZE, "Message too long")
        host, target = self.resolver.to_id(address)
        by_ip = self.resolver.is_agent_ip(address[0])
        if host in self._port.config.out_neighbours or host in _BROADCAST_HOSTS:
            receiver = None if host in _BROADCAST_HOSTS else host
            body = (self.find_word(data) or DATAGRAM, source, target, data)
            self._port.send(receiver, body, _DATAGRAM_TO_IP if by_ip else DATAGRAM)
        elif host == self.host and target in self.endpoints:
            self.endpoints[target].receive_soon(data, (host, source), by_ip=by_ip)
        elif not self._port.closed:
            self._port.dropped["unreachable"] += 1
            self._on_unreachable(f"sends a datagram to {address!r:.100}, which is dropped")

    def deliver(self, message: codec.Message) -> None:
        """Pass a neighbour's datagram to the endpoint at its port."""
        body: Any = message.body
        _, source, target, data = body
        if target in self.endpoints:
            self._port.count_received(message.src, message.raw)
            self.endpoints[target].receive_soon(
                data, (message.src, source), by_ip=message.kind == _DATAGRAM_TO_IP
            )
        else:
            self._port.dropped["closed-port"] += 1

    def find_word(self, data: bytes) -> str | None:
        """Return what ``datagram_kind`` calls a datagram or a write."""
        try:
            word = None if self._name_kind is None else self._name_kind(data)
            if not isinstance(word, str | None):
                raise TypeError(f"datagram_kind returned {word!r:.100}; expected a string or None")
        except Exception as error:  # the library must not take it for an error of the network
            self.loop.interrupt(error)
        return word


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
        self._peer = None if peer is None else stack.resolver.to_id(peer)
        self._protocol = protocol
        self._context = contextvars.copy_context()
        self._closing = False
        address = (stack.host, number)
        super().__init__(
            {"sockname": address, "peername": self._peer, "socket": _Socket(address, self._peer)}
        )

    @override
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

    def receive_soon(self, data: bytes, sender: Address, *, by_ip: bool) -> None:
        if self._peer in (None, sender):
            if by_ip:
                sender = self._stack.resolver.to_ip(sender)
            self._stack.loop.call_soon(self._receive, data, sender, context=self._context)

    def _receive(self, data: bytes, sender: Address) -> None:
        if not self._closing:
            self._protocol.datagram_received(data, sender)

    @override
    def close(self) -> None:
        if not self._closing:
            self._closing = True
            del self._stack.endpoints[self._number]
            self._stack.loop.call_soon(self._protocol.connection_lost, None)

    abort = close

    @override
    def is_closing(self) -> bool:
        return self._closing

    @override
    def get_protocol(self) -> asyncio.BaseProtocol:
        return self._protocol

    @override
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
