"""TCP over the simulated links. Like an operating system, it works while an agent is paused or down.

Data needs no acknowledgements, because the simulation knows which segments a link has lost.

Without a link in both directions, connecting gives EHOSTUNREACH. Bytes still flow if only the opposite
direction is cut.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from vicinal._explore.errors import is_verdict
from vicinal._explore.interception.mqtt_watch import MqttWatch
from vicinal._explore.interception.segments import SEGMENT, Segment, read_segment
from vicinal._explore.interception.short_reads import ShortReads
from vicinal._explore.interception.tcp_state import TcpState
from vicinal._explore.scheduling.running_thread import find_running_loop
from vicinal.broker import codec

if TYPE_CHECKING:
    from vicinal._explore.interception.addresses import Address
    from vicinal._explore.scheduling.clock import ScheduledEvent
    from vicinal._explore.simulating.seeded_run import SeededRun

__tracebackhide__ = is_verdict

_LOOPBACK_SECONDS = 5e-5  # arbitrary, but below the delay of any link
# Linux doubles its wait up to two minutes, which would carry a partition far into the quiet period.
_MIN_RETRY_SECONDS = 0.2
_MAX_RETRY_SECONDS = 1.0
# Linux's defaults, in seconds.
_CONNECT_TIMEOUT = 127
_SEND_TIMEOUT = 925
# A full sender probes its peer. Only a peer that has forgotten the connection gives an answer that matters.
_PROBE_SECONDS = 1.0


@dataclass(eq=False)
class TcpEnd:
    """One end of a connection. It outlives its socket, to send what is left and to answer with resets.

    Attributes:
        on_change: wakes its socket.
        lost: the segments to repeat, each with its encoded message.
        connect_timer: ends the handshake if it takes too long.
        deadline: the time at which a blocking ``connect`` that has returned at once would have timed out.
    """

    state: TcpState
    local: Address
    peer: Address
    on_change: Callable[[], None] | None = None
    lost: list[tuple[Segment, bytes]] = field(default_factory=list)
    connect_timer: ScheduledEvent | None = None
    is_probing: bool = False
    began: float = 0.0
    deadline: float | None = None


class TcpNetwork:
    """The connections and listening ports of one run. Its hosts are agents' ids.

    Attributes:
        listeners: an address -> the function that takes each new connection to it.
        connections: a number -> the ends of the client and the server, while a program can observe either.
    """

    def __init__(self, world: SeededRun) -> None:
        self.listeners: dict[Address, Callable[[TcpEnd], None]] = {}
        self.connections: dict[int, tuple[TcpEnd, TcpEnd]] = {}
        self.short_reads = ShortReads(world)
        self.mqtt = MqttWatch()
        self._world = world
        self._clock = world.clock
        self._opened = 0
        self._is_repeating = False
        self._late_handshake: tuple[TcpEnd, float] | None = None  # the first, with its time

    # Called by sockets

    def connect(
        self, local: Address, peer: Address, *, at_once: bool = False, timeout: float | None = None
    ) -> TcpEnd:
        """Begin a connection, and return the client's end. With ``at_once``, it is writable from now on."""
        self._opened += 1
        client = TcpEnd(TcpState(self._opened, local[1], peer[1]), local, peer)
        server = TcpEnd(TcpState(self._opened, peer[1], local[1]), peer, local)
        self.connections[self._opened] = (client, server)
        client.connect_timer = self._clock.call_at(
            self._clock.now + _CONNECT_TIMEOUT, self._end_handshake, client
        )
        if at_once:
            client.began = self._clock.now
            client.deadline = self._clock.now + (timeout or _CONNECT_TIMEOUT)
        client.state.connect(at_once=at_once)
        self.flush(client)
        return client

    def flush(self, end: TcpEnd) -> None:
        """Act on a change of an end's state: send its segments, and release what is no longer needed."""
        state = end.state
        for segment in state.take_segments():
            self._send(end, segment)
        if end.connect_timer is not None and (state.established or state.broken):
            self._clock.cancel(end.connect_timer)
            end.connect_timer = None
            if self._late_handshake is None and self._is_late(end):
                self._late_handshake = (end, self._clock.now)
        if not state.room and not end.is_probing:
            end.is_probing = True
            self._clock.call_at(self._clock.now + _PROBE_SECONDS, self._probe, end)
        ends = self.connections.get(state.connection)
        if ends is not None and ends[0].state.closed and _is_finished(ends[0].state, ends[1].state):
            del self.connections[state.connection]
            self.mqtt.forget(state.connection)

    def _is_late(self, client: TcpEnd) -> bool:
        """Return whether a handshake ends after a real ``connect``, or its caller, would have given up."""
        if client.deadline is None or not client.state.established:
            return False
        now = self._clock.now
        return now > client.deadline or (client.state.closed and now > client.began + _MAX_RETRY_SECONDS)

    # Called by the world

    def describe_late_handshake(self) -> str:
        """Return a line for a failure whose run has a connection that could not exist in reality, or ""."""
        if self._late_handshake is None:
            return ""
        client, time = self._late_handshake
        return (
            f"\nThis run may be impossible: agent {client.local[0]} wrote to connection "
            f"{client.state.connection} before its handshake, which took until {time:.3f} s. A real connect "
            "would have waited or timed out, as it does under run_program."
        )

    def find_segment(self, payload: bytes) -> Segment | None:
        """Return the segment in an encoded message, or None if it is of another kind."""
        if not self._opened:
            return None
        parcel = self._world.recent_parcels.get(payload)
        if parcel is not None and type(body := parcel.content[0]) is Segment:
            return body
        return read_segment(codec.decode_checked(payload))

    def is_news(self, receiver: str, segment: Segment) -> bool:
        """Return whether a diagram should show that a segment is now lost or delivered."""
        if segment.is_acknowledgement or self._is_repeating:
            return False
        end = self._find_end(segment.connection, (receiver, segment.target))
        return end is not None and not end.state.has_received(segment)

    def is_early(self, receiver: str, segment: Segment) -> bool:
        """Return whether a segment has overtaken another, so that the receiver cannot see it yet."""
        end = self._find_end(segment.connection, (receiver, segment.target))
        return end is not None and end.state.is_early(segment)

    def deliver(self, receiver: str, segment: Segment) -> None:
        """Pass a segment to its end of the connection, and run the agent if that concerns it."""
        end = self._find_end(segment.connection, (receiver, segment.target))
        if end is None:
            return
        _, server = self.connections[segment.connection]
        awaits_handshake = end is server and not end.state.established
        end.state.receive(segment, listening=end.local in self.listeners)
        if awaits_handshake and end.state.established:
            self.listeners[end.local](end)
        self._announce_change(end)

    def repeat_later(self, sender: str, segment: Segment, payload: bytes) -> None:
        """Schedule the retransmission of a segment that a link has lost."""
        end = self._find_end(segment.connection, (sender, segment.source))
        if end is not None:
            if not end.lost and not self._is_repeating:
                self._schedule_retry(end, self._clock.now)
            end.lost.append((segment, payload))

    def _find_end(self, connection: int, address: Address) -> TcpEnd | None:
        for end in self.connections.get(connection, ()):
            if end.local == address:
                return end
        return None

    def _send(self, end: TcpEnd, segment: Segment) -> None:
        sender = end.local[0]
        receiver = end.peer[0]
        member = self._world.members[sender]
        running_loop = find_running_loop()
        if segment.data and sender != receiver:
            self.mqtt.follow(sender, segment)
        if sender == receiver:
            self._clock.call_at(self._clock.now + _LOOPBACK_SECONDS, self.deliver, receiver, segment)
        elif member.incarnation is not None and member.incarnation.loop is running_loop:
            if type(segment.word) is str:
                member.incarnation.port.send_plain(receiver, segment, SEGMENT)
            else:  # `datagram_kind` has returned a subclass, such as a `StrEnum`
                member.incarnation.port.send(receiver, tuple(segment), SEGMENT)
        else:
            prefix = codec.Prefix(member.config.voice, sender, 0)
            payload = codec.encode(prefix, 0, 0, SEGMENT, tuple(segment))
            self._clock.call_at(
                self._clock.now, self._world.transmit_between_steps, sender, receiver, payload
            )

    def _announce_change(self, end: TcpEnd) -> None:
        self.flush(end)
        if end.on_change is not None:
            end.on_change()
        self._world.wake(end.local[0])

    # Timers

    def _end_handshake(self, client: TcpEnd) -> None:
        client.connect_timer = None
        client.state.time_out()
        self._announce_change(client)

    def _probe(self, end: TcpEnd) -> None:
        end.is_probing = False
        if end.state.room or end.state.broken or end.state.closed:
            return
        peer = self._find_end(end.state.connection, end.peer)
        if peer is not None and peer.state.abandoned and not end.lost:
            end.state.probe()
        self.flush(end)

    def _schedule_retry(self, end: TcpEnd, stalled_since: float) -> None:
        now = self._clock.now
        wait = min(_MIN_RETRY_SECONDS + now - stalled_since, _MAX_RETRY_SECONDS)
        # The link's delay avoids ties with timers, which a search and its replay would order differently.
        self._clock.call_at(
            now + wait + self._world.links.latest_healthy_delay, self._retry, end, stalled_since
        )

    def _retry(self, end: TcpEnd, stalled_since: float) -> None:
        if end.state.abandoned:
            end.lost = [(segment, payload) for segment, payload in end.lost if segment.action == "reset"]
        if not end.lost or end.state.connection not in self.connections:
            return
        if self._clock.now - stalled_since > _SEND_TIMEOUT:
            end.lost.clear()
            end.state.time_out()
            self._announce_change(end)
            return
        if self._repeat_lost_segments(end):
            stalled_since = self._clock.now
        if end.lost:
            self._schedule_retry(end, stalled_since)

    def _repeat_lost_segments(self, end: TcpEnd) -> bool:
        """Send the oldest again, and all others if the link takes that one. Return whether it did."""
        (_, oldest), *others = end.lost
        end.lost = []
        self._repeat(end, oldest)
        if end.lost:
            end.lost += others
            return False
        for _, payload in others:
            self._repeat(end, payload)
        return True

    def _repeat(self, end: TcpEnd, payload: bytes) -> None:
        self._is_repeating = True
        self._world.transmit_between_steps(end.local[0], end.peer[0], payload)
        self._is_repeating = False


def _is_finished(client: TcpState, server: TcpState) -> bool:
    """Return whether the server has no socket for a client that has closed, and will get none."""
    completes_handshake = client.established or (client.seems_established and not client.broken)
    can_be_accepted = server.established or (completes_handshake and not server.broken)
    return server.closed or not can_be_accepted
