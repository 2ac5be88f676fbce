"""What ``socket.socket()`` returns inside an agent: a socket on the simulated network.

It waits only in a thread of ``run_program``.
"""

import errno
import functools
import os
import select
import socket
from collections import deque
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, NoReturn

from vicinal._explore.interception.tcp_state import WINDOW_BYTES
from vicinal._explore.scheduling.running_thread import RUNNING

if TYPE_CHECKING:
    from vicinal._explore.interception.addresses import Address
    from vicinal._explore.interception.socket_table import SocketTable
    from vicinal._explore.interception.tcp import TcpEnd
    from vicinal._explore.programs.threads import ProgramThread

    Buffer = bytes | bytearray | memoryview
    _BaseSocket = object  # the methods take only the arguments of IPv4
else:
    _BaseSocket = socket.socket

_MAX_DATAGRAMS = 1024  # that wait in one socket, which drops further ones as a real one does
# These are plain numbers, because `&` is slow for the members of an enum.
_DONT_WAIT = int(getattr(socket, "MSG_DONTWAIT", 0))  # Windows lacks it
_PEEK = int(socket.MSG_PEEK)
_MAX_PORT = 65_535


def _error(code: int) -> OSError:
    return OSError(code, os.strerror(code))


class SimulatedSocket(_BaseSocket):
    """What sockets for TCP and UDP have in common.

    As a real one, it closes when the program drops it. So nothing in the simulation may keep it alive.
    """

    family = socket.AF_INET
    type: socket.SocketKind
    proto = 0
    has_connected_by_blocking = False
    writes = 0  # the calls that have sent bytes over TCP

    def __init__(self, *args: object, **kwargs: object) -> None:
        """Do nothing, so that the operating system opens nothing."""

    def attach(self, table: SocketTable, descriptor: int) -> None:
        """Initialise the socket."""
        self.program_mark = RUNNING.thread and RUNNING.thread.program.process.mark
        self._table = table
        self._descriptor = descriptor
        self._wake = functools.partial(table.loop.poll_soon, descriptor)
        self._port = 0
        self._timeout: float | None = None
        self._options: dict[tuple[int, int], int | bytes] = {}
        self._closed = False
        self._io_refs = 0  # for `makefile`

    def is_ready(self, *, writing: bool) -> bool:
        """Return whether a selector would report the socket."""
        raise NotImplementedError

    def list_poll_events(self) -> int:
        """Return the flags that ``select.poll`` can report for the socket now."""
        readable = select.POLLIN | select.POLLRDNORM if self.is_ready(writing=False) else 0
        return readable | (select.POLLOUT | select.POLLWRNORM if self.is_ready(writing=True) else 0)

    def crash(self) -> None:
        """Close the socket, because its agent has crashed."""
        self.close()

    def __hash__(self) -> int:
        return self._descriptor  # a set of sockets must have the same order in each run

    def __repr__(self) -> str:
        return f"<simulated socket, {self.type.name}, port {self._port}>"

    def __del__(self) -> None:
        self.close()

    def close(self) -> None:
        if not self._closed:
            self._closed = True
            self._table.forget(self._descriptor)
            self._release()

    def fileno(self) -> int:
        return -1 if self._closed else self._descriptor

    def dup(self) -> NoReturn:
        self._table.loop.refuse("a socket's file descriptor (dup or detach)", "socket")

    detach = dup

    # Settings

    def setblocking(self, flag: bool) -> None:
        self._timeout = None if flag else 0.0

    def getblocking(self) -> bool:
        return self._timeout != 0

    def settimeout(self, seconds: float | None) -> None:
        self._timeout = seconds

    def gettimeout(self) -> float | None:
        return self._timeout

    def set_inheritable(self, inheritable: bool) -> None:
        """Do nothing, because a simulated agent starts no processes."""

    def get_inheritable(self) -> bool:
        return False

    def setsockopt(self, level: int, name: int, value: int | bytes) -> None:
        self._require_open()
        self._options[level, name] = value

    def getsockopt(self, level: int, name: int, size: int = 0) -> int | bytes:
        default = bytes(size) if size else 0
        if level == socket.SOL_SOCKET and name == socket.SO_TYPE:
            default = self.type
        elif level == socket.SOL_SOCKET and name in (socket.SO_SNDBUF, socket.SO_RCVBUF):
            default = WINDOW_BYTES
        return self._options.get((level, name), default)

    # Addresses

    def bind(self, address: Address) -> None:
        self._require_open()
        if self._port:
            raise _error(errno.EINVAL)
        port = address[1] or self._table.find_free_port()
        if not 0 < port <= _MAX_PORT:
            raise OverflowError(f"bind(): port must be 0-{_MAX_PORT}.")
        self._occupy(port)
        self._port = port

    def getsockname(self) -> Address:
        return self._table.resolver.to_ip(self._local)

    def connect(self, address: Address) -> None:
        raise NotImplementedError

    def connect_ex(self, address: Address) -> int | None:
        try:
            self.connect(address)
        except OSError as error:
            return error.errno
        return 0

    # Receiving

    def recvfrom(self, size: int, flags: int = 0) -> tuple[bytes, Address | None]:
        raise NotImplementedError

    def recv(self, size: int, flags: int = 0) -> bytes:
        return self.recvfrom(size, flags)[0]

    def recvmsg(self, size: int, ancillary_size: int = 0, flags: int = 0) -> tuple[object, ...]:
        data, sender = self.recvfrom(size, flags)
        return data, [], 0, sender

    def recvfrom_into(self, buffer: Buffer, nbytes: int = 0, flags: int = 0) -> tuple[int, Address | None]:
        with memoryview(buffer).cast("B") as view:
            data, sender = self.recvfrom(nbytes or len(view), flags)
            view[: len(data)] = data
        return len(data), sender

    def recv_into(self, buffer: Buffer, nbytes: int = 0, flags: int = 0) -> int:
        return self.recvfrom_into(buffer, nbytes, flags)[0]

    @property
    def _local(self) -> Address:
        return self._table.host, self._port

    def _occupy(self, port: int) -> None:
        raise NotImplementedError

    def _release(self) -> None:
        raise NotImplementedError

    def _bind_if_needed(self) -> None:
        self._require_open()
        if not self._port:
            self.bind(("", 0))

    def _require_open(self) -> None:
        if self._closed:
            raise _error(errno.EBADF)

    def _require_ready(self, *, writing: bool, flags: int = 0) -> None:
        if self._closed or not self.is_ready(writing=writing):
            self._require_open()
            if flags & _DONT_WAIT or not self.getblocking():
                raise _error(errno.EWOULDBLOCK)
            if RUNNING.thread is None:
                self._table.loop.refuse("a socket that blocks", "blocking")
            self._wait(RUNNING.thread, writing=writing)

    def _wait(self, thread: ProgramThread, *, writing: bool) -> None:
        thread.wait_for_sockets([(self, writing)], self._timeout)
        self._require_open()
        if not self.is_ready(writing=writing):
            raise TimeoutError("timed out")


class _DatagramQueue:
    """The datagrams that a socket has not read. With a ``peer``, it takes only those from there."""

    def __init__(self, table: SocketTable, wake: Callable[[], None]) -> None:
        self.datagrams: deque[tuple[bytes, Address]] = deque()
        self.peer: Address | None = None
        self.resolved_hosts: set[str] = set()  # the answers of `loop.getaddrinfo` that it has sent to
        self._table = table
        self._wake = wake

    def receive_soon(self, data: bytes, sender: Address, *, by_ip: bool) -> None:
        if len(self.datagrams) >= _MAX_DATAGRAMS:
            self._table.port.dropped["inbox-full"] += 1
        elif self.peer in (None, sender):
            shown = self._table.resolver.to_ip(sender)
            if sender[0] in self.resolved_hosts:
                self._table.on_renamed_peer(sender[0], shown[0])
            self.datagrams.append((data, shown))
            self._wake()


class DatagramSocket(SimulatedSocket):
    """A socket for UDP."""

    type = socket.SOCK_DGRAM

    def attach(self, table: SocketTable, descriptor: int) -> None:
        super().attach(table, descriptor)
        self._queue = _DatagramQueue(table, self._wake)

    def is_ready(self, *, writing: bool) -> bool:
        return writing or bool(self._queue.datagrams)

    def connect(self, address: Address) -> None:
        self._bind_if_needed()
        self._queue.peer = self._table.resolver.to_id(address)

    def getpeername(self) -> Address:
        if self._queue.peer is None:
            raise _error(errno.ENOTCONN)
        return self._table.resolver.to_ip(self._queue.peer)

    def sendto(self, data: Buffer, *flags_and_address: Address) -> int:
        self._bind_if_needed()
        datagram = memoryview(data).tobytes()
        address = flags_and_address[-1]
        if address[0] in self._table.udp.resolved_hosts:
            self._queue.resolved_hosts.add(address[0])
        self._table.udp.send(self._port, address, datagram)
        return len(datagram)

    def send(self, data: Buffer, flags: int = 0) -> int:
        return self.sendto(data, self.getpeername())

    def sendall(self, data: Buffer, flags: int = 0) -> None:
        self.send(data)

    def sendmsg(
        self,
        buffers: Iterable[Buffer],
        ancillary: object = (),
        flags: int = 0,
        address: Address | None = None,
    ) -> int:
        return self.sendto(b"".join(buffers), address or self.getpeername())

    def recvfrom(self, size: int, flags: int = 0) -> tuple[bytes, Address]:
        self._require_ready(writing=False, flags=flags)
        datagrams = self._queue.datagrams
        data, sender = datagrams[0] if flags & _PEEK else datagrams.popleft()
        return data[:size], sender

    def shutdown(self, how: int) -> None:
        if self._queue.peer is None:
            raise _error(errno.ENOTCONN)

    def _occupy(self, port: int) -> None:
        if port in self._table.udp.endpoints:
            raise _error(errno.EADDRINUSE)
        self._table.udp.endpoints[port] = self._queue

    def _release(self) -> None:
        self._table.udp.endpoints.pop(self._port, None)


class StreamSocket(SimulatedSocket):
    """A socket for TCP, which either listens or has one end of a connection."""

    type = socket.SOCK_STREAM

    def attach(self, table: SocketTable, descriptor: int) -> None:
        super().attach(table, descriptor)
        self._end: TcpEnd | None = None
        self._backlog: deque[TcpEnd] = deque()
        self._owns_port = False  # an accepted socket shares that of its listener
        self._was_full = False  # after the last write
        self._has_peeked = False  # a read must then return what the program has seen

    def is_ready(self, *, writing: bool) -> bool:
        if self._end is None:
            return bool(self._backlog) and not writing
        return self._end.state.is_writable if writing else self._end.state.is_readable

    def crash(self) -> None:
        if self._end is not None:
            self._end.state.abandoned = True
        self.close()

    def listen(self, backlog: int = 0) -> None:
        self._bind_if_needed()
        self._table.tcp.listeners[self._local] = functools.partial(_enqueue, self._backlog, self._wake)

    def accept(self) -> tuple[StreamSocket, Address]:
        self._require_ready(writing=False)
        end = self._backlog.popleft()
        accepted = self._table.open_socket(StreamSocket)
        accepted._adopt(end)
        return accepted, self._table.resolver.to_ip(end.peer)

    def connect(self, address: Address) -> None:
        if self._end is not None:
            state = self._end.state
            raise _error(state.take_error() or (errno.EISCONN if state.has_opened else errno.EALREADY))
        self._bind_if_needed()
        table = self._table
        peer = table.resolver.to_id(address)
        if RUNNING.thread is not None:
            peer = self._find_peer_of_program(address, peer)
        if table.port.closed:
            raise _error(errno.ENETDOWN)
        if peer == self._local:
            raise _error(errno.ECONNREFUSED)
        if not table.resolver.is_linked_both_ways(peer[0]):
            table.port.dropped["unreachable"] += 1
            table.on_unreachable(f"connects to {address!r:.100}, but has no link to it in both directions")
            raise _error(errno.EHOSTUNREACH)
        if self.getblocking() and RUNNING.thread is None:
            self._connect_at_once(peer)
            return
        self._adopt(end := table.tcp.connect(self._local, peer))
        if RUNNING.thread is None or not self.getblocking():
            raise BlockingIOError(errno.EINPROGRESS, os.strerror(errno.EINPROGRESS))
        self._wait(RUNNING.thread, writing=True)
        if not end.state.has_opened:
            raise _error(end.state.take_error())
        self.has_connected_by_blocking = True

    def _find_peer_of_program(self, address: Address, peer: Address) -> Address:
        """Let a program reach its own ports, even if a neighbour has a name for this machine."""
        table = self._table
        own = (table.host, peer[1])
        if own in table.tcp.listeners and table.resolver.is_this_machine(address[0]):
            return own
        if peer == own and peer[1] in table.tcp.mqtt.broker_ports and own not in table.tcp.listeners:
            table.on_unreachable(f"connects to {address!r:.100}, which is its own machine and has no broker")
        return peer

    def _connect_at_once(self, peer: Address) -> None:
        """Answer a ``connect`` that would block. The handshake follows, and its faults reach later calls."""
        table = self._table
        # All agents start at time zero, so a server may yet open its port in that instant.
        if peer not in table.tcp.listeners and table.loop.time() > 0:
            table.loop.refused_connects += 1
            raise _error(errno.ECONNREFUSED)
        self._adopt(table.tcp.connect(self._local, peer, at_once=True, timeout=self._timeout))
        self.has_connected_by_blocking = True

    def list_poll_events(self) -> int:
        events = super().list_poll_events()
        if self._end is None:
            return events
        state = self._end.state
        if state.error:
            events |= select.POLLERR
        if state.broken or (state.received_eof and state.sent_eof):
            events |= select.POLLHUP
        if state.broken or state.received_eof:
            events |= getattr(select, "POLLRDHUP", 0)  # only Linux has it
        return events

    def getpeername(self) -> Address:
        return self._table.resolver.to_ip(self._get_end().peer)

    def getsockopt(self, level: int, name: int, size: int = 0) -> int | bytes:
        if (level, name) == (socket.SOL_SOCKET, socket.SO_ERROR) and self._end is not None:
            return self._end.state.take_error()
        return super().getsockopt(level, name, size)

    def send(self, data: Buffer, flags: int = 0) -> int:
        return self.sendmsg([data], (), flags)

    def sendall(self, data: Buffer, flags: int = 0) -> None:
        sent = self.send(data, flags)
        while sent < memoryview(data).nbytes:
            self._require_ready(writing=True, flags=flags)
            if RUNNING.thread is None:
                return
            sent += self.send(memoryview(data).cast("B")[sent:], flags)

    def sendmsg(self, buffers: Iterable[Buffer], ancillary: object = (), flags: int = 0) -> int:
        end = self._get_end()
        self._require_ready(writing=True, flags=flags)
        state = end.state
        if state.broken or state.sent_eof:
            raise _error(state.take_error() or errno.EPIPE)
        buffers = list(buffers)
        data = _join_up_to(buffers, state.room)
        # What follows a full socket may begin in the middle of a message, which the user cannot name.
        word = self._table.udp.find_word(b"".join(buffers)) if data and not self._was_full else None
        room_before = state.room
        state.write(data, word)
        self.writes += 1
        self._was_full = not state.room
        self._table.tcp.flush(end)
        self._table.collector.count_bytes(room_before - state.room)
        return len(data)

    def recvfrom(self, size: int, flags: int = 0) -> tuple[bytes, None]:
        end = self._get_end()
        self._require_ready(writing=False, flags=flags)
        state = end.state
        if state.error and not state.unread and not state.received_eof:
            raise _error(state.take_error())
        data = bytes(state.unread[:size])
        if flags & _PEEK:
            self._has_peeked = True
            return data, None
        if not self._has_peeked:
            data = self._table.tcp.short_reads.shorten_read(self._table.host, state, data)
        state.consume(len(data))
        if not state.unread:
            self._has_peeked = False
        self._table.tcp.flush(end)
        return data, None

    def shutdown(self, how: int) -> None:
        if self._end is None and self._local in self._table.tcp.listeners:
            return  # Linux allows this on a listener, before it is closed
        end = self._get_end()
        if not end.state.is_connected:
            raise _error(errno.ENOTCONN)
        if how != socket.SHUT_RD:
            end.state.write_eof()
            self._table.tcp.flush(end)
        if how != socket.SHUT_WR:
            end.state.received_eof = True
            self._wake()

    def _adopt(self, end: TcpEnd) -> None:
        self._end = end
        self._port = end.local[1]
        end.on_change = self._wake

    def _get_end(self) -> TcpEnd:
        if self._closed or self._end is None:
            self._require_open()
            raise _error(errno.ENOTCONN)
        return self._end

    def _occupy(self, port: int) -> None:
        if port in self._table.tcp_ports:
            raise _error(errno.EADDRINUSE)
        self._table.tcp_ports.add(port)
        self._owns_port = True

    def _release(self) -> None:
        tcp = self._table.tcp
        if self._owns_port:
            self._table.tcp_ports.remove(self._port)
            tcp.listeners.pop(self._local, None)
        for end in self._backlog:
            end.state.close(reset=True)
            tcp.flush(end)
        if self._end is not None:
            self._end.on_change = None
            self._end.state.close(reset=self._resets_on_close())
            tcp.flush(self._end)

    def _resets_on_close(self) -> bool:
        """Return whether SO_LINGER is on, with a time of zero. The size of both fields differs by system."""
        linger = self._options.get((socket.SOL_SOCKET, socket.SO_LINGER))
        return isinstance(linger, bytes) and any(linger) and not any(linger[len(linger) // 2 :])


def _enqueue(backlog: deque[TcpEnd], wake: Callable[[], None], end: TcpEnd) -> None:
    backlog.append(end)
    wake()


def _join_up_to(buffers: list[Buffer], size: int) -> bytes:
    """Return the first ``size`` bytes of the buffers, without copying the rest."""
    if len(buffers) == 1 and type(buffers[0]) is bytes:
        return buffers[0][:size]
    data = bytearray()
    for buffer in buffers:
        data += memoryview(buffer).cast("B")[: size - len(data)]
    return bytes(data)
