"""The state of one end of a TCP connection. It has no clock, and does no I/O."""

import errno
from typing import TYPE_CHECKING, assert_never

from vicinal._explore.interception.segments import Segment
from vicinal._explore.interception.tls_records import HandshakeWatch

if TYPE_CHECKING:
    from vicinal._explore.interception.segments import Action

WINDOW_BYTES = 256 << 10  # written, but not yet read; arbitrary
_WINDOW_STEP = WINDOW_BYTES // 2  # the room that one "window" segment gives back
# As on Ethernet. The rest of a longer write follows as one segment, which is enough to show a partial read.
_FIRST_SEGMENT_BYTES = 1448
_OUT_OF_TURN = -1  # the number of a reset that must not wait for segments that nobody repeats


class TcpState:
    """Turns the calls of a program into segments, and segments in any order into a stream of bytes.

    Attributes:
        unread: the bytes that the program can read.
        room: the number of bytes that it can write.
        error: the ``errno`` that it has yet to see, or 0.
        established: whether the handshake was completed.
        seems_established: whether the program has been told so, by a blocking ``connect`` that returned at
            once. What it writes then waits for the handshake, even after it has closed its socket.
        broken: whether the connection was reset, refused or timed out.
        closed: whether the program has closed its socket.
        abandoned: whether this end has crashed or timed out. It then repeats only resets.
    """

    def __init__(self, connection: int, port: int, peer_port: int) -> None:
        self.connection = connection
        self.unread = bytearray()
        self.room = WINDOW_BYTES
        self.error = 0
        self.established = False
        self.seems_established = False
        self.broken = False
        self.closed = False
        self.abandoned = False
        self.sent_eof = False
        self.received_eof = False
        self._ports = (port, peer_port)
        self._outbox: list[Segment] = []
        self._before_handshake: list[tuple[Action, bytes, str | None]] = []
        self._sent = 0
        self._expected = 0
        self._early: dict[int, Segment] = {}
        self._unannounced_room = 0
        self._reads = 0  # since bytes last arrived
        self._sent_handshake = HandshakeWatch()
        self._received_handshake = HandshakeWatch()

    @property
    def read_position(self) -> tuple[int, int]:
        """Identifies the next read by counts of segments and reads, since those of bytes can vary."""
        return self._expected, self._reads

    @property
    def has_opened(self) -> bool:
        """Whether the program's ``connect`` or ``accept`` has succeeded."""
        return self.established or self.seems_established

    @property
    def is_connected(self) -> bool:
        """Whether at least one direction is open."""
        return self.has_opened and not self.broken and not (self.sent_eof and self.received_eof)

    @property
    def is_readable(self) -> bool:
        """Whether a read would return or fail at once."""
        return self.broken or self.received_eof or bool(self.unread)

    @property
    def is_writable(self) -> bool:
        """Whether a write would return or fail at once."""
        return self.broken or self.sent_eof or (self.has_opened and self.room > 0)

    # Called for the program

    def connect(self, *, at_once: bool = False) -> None:
        """Begin the handshake. With ``at_once``, the program need not wait for it."""
        self._send("connect")
        self.seems_established = at_once

    def write(self, data: bytes, word: str | None) -> None:
        """Send bytes, for which there must be ``room``.

        A handshake of TLS varies in length, so it is not split and uses no room.
        """
        if self._sent_handshake.follow(data):
            self._send("data", data, word)
            return
        self.room -= len(data)
        if data:
            self._send("data", data[:_FIRST_SEGMENT_BYTES], word)
        if rest := data[_FIRST_SEGMENT_BYTES:]:
            self._send("data", rest, word)

    def consume(self, size: int) -> None:
        """Remove bytes from ``unread``, and let the peer write more."""
        del self.unread[:size]
        self._reads += 1
        self._unannounced_room += size
        while self._unannounced_room >= _WINDOW_STEP and not self.broken:
            self._unannounced_room -= _WINDOW_STEP
            self._send("window")

    def write_eof(self) -> None:
        """Close the direction towards the peer."""
        if not self.sent_eof:
            self.sent_eof = True
            self._send("close")

    def close(self, *, reset: bool = False) -> None:
        """Close both directions. Unread bytes cause a reset, as on Linux."""
        self.closed = True
        finishes_handshake = self.seems_established and not reset and not self.abandoned
        if self.broken or not (self.established or finishes_handshake):
            self.broken = True
        elif reset or self.unread:
            self._reset()
        else:
            self.write_eof()

    def take_error(self) -> int:
        """Return ``error``, and clear it."""
        error = self.error
        self.error = 0
        return error

    # Called for the network

    def take_segments(self) -> list[Segment]:
        """Return the segments that have become due since the last call."""
        segments = self._outbox
        self._outbox = []
        return segments

    def has_received(self, segment: Segment) -> bool:
        """Return whether a segment is a duplicate."""
        if segment.number == _OUT_OF_TURN:
            return self.broken
        return segment.number < self._expected or segment.number in self._early

    def is_early(self, segment: Segment) -> bool:
        """Return whether an earlier segment is still missing."""
        return segment.number > self._expected

    def receive(self, segment: Segment, *, listening: bool) -> None:
        """Apply a segment once all earlier ones have arrived. ``listening`` concerns this end's port."""
        if segment.number == _OUT_OF_TURN:
            self._apply(segment, listening)
        elif segment.number == self._expected:
            self._apply(segment, listening)
            self._expected += 1
        elif not self.has_received(segment):
            self._early[segment.number] = segment
        while self._expected in self._early:
            self._apply(self._early.pop(self._expected), listening)
            self._expected += 1

    def probe(self) -> None:
        """Send no bytes, to draw a reset from a peer that has forgotten the connection."""
        self._send("data")

    def time_out(self) -> None:
        """Give up, without telling the peer."""
        self.abandoned = True
        self._fail(errno.ETIMEDOUT)

    def _apply(self, segment: Segment, listening: bool) -> None:
        if self._must_reject(segment.action, listening):
            self._reset()
            return
        match segment.action:
            case "connect":
                self._send("accept")
            case "accept":
                self.established = True
                self._send("connected")
                while self._before_handshake:
                    self._send(*self._before_handshake.pop(0))
            case "connected":
                self.established = True
            case "data":
                self.unread += segment.data
                self._reads = 0
                if self._received_handshake.follow(segment.data):
                    self._unannounced_room -= len(segment.data)
            case "window":
                self.room += _WINDOW_STEP
            case "close":
                self.received_eof = True
            case "reset":
                error = errno.EPIPE if self.received_eof else errno.ECONNRESET
                self._fail(error if self.established else errno.ECONNREFUSED)
            case _:
                assert_never(segment.action)

    def _must_reject(self, action: Action, listening: bool) -> bool:
        if action == "reset":
            return False
        if self.broken or self.abandoned:
            return True
        if action in ("connect", "connected"):
            return not listening
        return action == "data" and self.closed

    def _fail(self, error: int) -> None:
        if not self.broken:
            self.broken = True
            self.error = error

    def _reset(self) -> None:
        self.broken = True
        self._send("reset")

    def _send(self, action: Action, data: bytes = b"", word: str | None = None) -> None:
        if self.seems_established and not self.established and action != "reset":
            self._before_handshake.append((action, data, word))
            return
        number = _OUT_OF_TURN if self.abandoned and action == "reset" else self._sent
        self._sent += 1
        fields = (word or action, *self._ports, data, action, self.connection, number)
        self._outbox.append(tuple.__new__(Segment, fields))  # faster than the constructor
