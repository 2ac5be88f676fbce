"""The simulated sockets and ports of one incarnation."""

import errno
import functools
import itertools
import socket
import weakref
from typing import TYPE_CHECKING

from vicinal._explore.interception.addresses import Resolver
from vicinal._explore.interception.sockets import DatagramSocket, SimulatedSocket, StreamSocket
from vicinal._explore.interception.udp import UdpStack
from vicinal._explore.interception.unix_socket import UnixSocket
from vicinal._explore.scheduling.running_thread import RUNNING

if TYPE_CHECKING:
    from vicinal._explore.incarnation import Surroundings
    from vicinal._explore.interception.socket_loop import SocketLoop
    from vicinal.node._async.port import Port

_FIRST_DESCRIPTOR = 1 << 30  # above those of real files
_EPHEMERAL_PORTS = range(32_768, 49_152)  # `UdpStack` uses those above
_NON_BLOCKING = getattr(socket, "SOCK_NONBLOCK", 0)  # only Linux has flags in a socket's type
_TYPE_FLAGS = _NON_BLOCKING | getattr(socket, "SOCK_CLOEXEC", 0)
_CLASSES: dict[int, type[SimulatedSocket]] = {kind.type: kind for kind in (StreamSocket, DatagramSocket)}


class SocketTable:
    """Creates an agent's sockets, and gives them access to the network.

    Attributes:
        open: the sockets by descriptor.
        was_used: whether the agent has opened any.
        tcp_ports: the ports to which they are bound. Those of UDP are in ``udp.endpoints``.
        on_unreachable: called with a description of an attempt that no link can carry.
        on_renamed_peer: called with the id to which a socket has sent, and the IP address of the reply.
    """

    def __init__(self, world: Surroundings, port: Port, loop: SocketLoop) -> None:
        self.host = port.config.agent
        self.port = port
        self.loop = loop
        self.tcp = world.tcp
        self.collector = world.collector
        self.on_unreachable = functools.partial(world.report_unreachable, self.host)
        self.on_renamed_peer = functools.partial(world.report_renamed_peer, self.host)
        self.resolver = Resolver(port.config, tuple(world.setup.configs), self.on_unreachable)
        self.udp = UdpStack(port, loop, self.resolver, world.setup.datagram_kind, self.on_unreachable)
        self.open = weakref.WeakValueDictionary[int, SimulatedSocket]()
        self.was_used = False
        self.tcp_ports: set[int] = set()
        self._descriptors = itertools.count(_FIRST_DESCRIPTOR)
        self._ports_tried = 0

    def create(
        self, family: int = -1, type: int = -1, proto: int = -1, fileno: int | None = None
    ) -> SimulatedSocket | None:
        """Return the result of ``socket.socket``, or None if such a socket is not simulated."""
        if fileno in self.open:
            self.loop.refuse("a socket's file descriptor (fileno=)", "socket")
        if family == socket.AF_INET6:  # libraries that try it fall back to IPv4
            raise OSError(errno.EAFNOSUPPORT, "IPv6 is not simulated; configure the library for IPv4")
        is_unix = RUNNING.thread is not None and family == getattr(socket, "AF_UNIX", None)
        if type == -1:
            type = socket.SOCK_STREAM
        kind = _CLASSES.get(type & ~_TYPE_FLAGS)
        if kind is None or fileno is not None or not (is_unix or family in (-1, socket.AF_INET)):
            return None
        sock = self.open_socket(UnixSocket if is_unix else kind)
        sock.type = kind.type
        sock.setblocking(not type & _NON_BLOCKING)
        if RUNNING.thread is not None and sock.getblocking():
            sock.settimeout(RUNNING.thread.program.process.socket_timeout)
        return sock

    def open_socket[Socket: SimulatedSocket](self, kind: type[Socket]) -> Socket:
        """Return a new socket of this class."""
        self.was_used = True
        self.collector.take_over()
        sock = kind()
        sock.attach(self, next(self._descriptors))
        self.open[sock.fileno()] = sock
        return sock

    def is_real(self, descriptor: int) -> bool:
        """Return whether a descriptor is the operating system's."""
        return 0 <= descriptor < _FIRST_DESCRIPTOR

    def forget(self, descriptor: int) -> None:
        """Remove a socket that is closing."""
        self.open.pop(descriptor, None)
        self.loop.stop_watching(descriptor)

    def find_free_port(self) -> int:
        """Return the next port that neither TCP nor UDP uses, or raise ``OSError``."""
        for _ in _EPHEMERAL_PORTS:
            port = _EPHEMERAL_PORTS[self._ports_tried % len(_EPHEMERAL_PORTS)]
            self._ports_tried += 1
            if port not in self.tcp_ports and port not in self.udp.endpoints:
                return port
        raise OSError(errno.EADDRNOTAVAIL, f"agent {self.host} has {len(_EPHEMERAL_PORTS):,} ports in use")

    def close_all(self, *, crashed: bool) -> None:
        """Close every socket, as the system does when a process ends."""
        self.loop.silence_transports()
        for sock in list(self.open.values()):
            if crashed:
                sock.crash()
            else:
                sock.close()
