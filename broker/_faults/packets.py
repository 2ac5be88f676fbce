"""A minimal MQTT 3.1.1 parser for the fault-injecting proxy. It reads packet boundaries, topics and client
identities.
"""

from dataclasses import dataclass

from vicinal.broker.transport import PACKET_LIMIT

CONNECT = 1
PUBLISH = 3
DISCONNECT = 14


class MalformedPacketStream(Exception):
    """Bytes that are not a sequence of MQTT packets."""


@dataclass(frozen=True, slots=True)
class ClientIdentity:
    """The client id and user name that a client states in its CONNECT packet."""

    client_id: str
    user: str | None = None


class PacketSplitter:
    """A parser that splits a byte stream into complete MQTT packets of at most ``limit`` bytes."""

    def __init__(self, limit: int = PACKET_LIMIT) -> None:
        self._limit = limit
        self._rest = b""
        self._pieces: list[bytes] = []
        self._missing = 0  # bytes still needed to complete the current packet

    def feed(self, data: bytes) -> list[bytes]:
        """Add bytes to the stream and return the packets that they complete.

        Raises:
            MalformedPacketStream: if the stream is not valid MQTT framing, or a packet is too large.
        """
        if self._missing > len(data):
            # Collect the pieces and join them once, to avoid copying a large packet on every read.
            self._pieces.append(data)
            self._missing -= len(data)
            return []
        if self._rest or self._pieces:
            data = b"".join((self._rest, *self._pieces, data))
            self._pieces.clear()
        packets = []
        start = 0
        end = len(data)
        self._missing = 0
        while end - start >= 2:
            size = data[start + 1] & 0x7F
            body = start + 2
            shift = 7
            while data[body - 1] & 0x80 and body < end and shift <= 21:
                size |= (data[body] & 0x7F) << shift
                body, shift = body + 1, shift + 7
            if data[body - 1] & 0x80:
                if shift > 21:
                    raise MalformedPacketStream("a packet of impossible length")
                break
            if size > self._limit:
                raise MalformedPacketStream(f"a packet of {size} bytes, at most {self._limit} pass")
            if body + size > end:
                self._missing = body + size - end
                break
            packets.append(data[start : body + size])
            start = body + size
        self._rest = data[start:]
        return packets


def _variable_header_offset(packet: bytes) -> int:
    """Return the offset of a complete packet's variable header."""
    body = 2
    while packet[body - 1] & 0x80:
        body += 1
    return body


def _read_prefixed_string(packet: bytes, start: int) -> tuple[str, int]:
    """Read a length-prefixed string, and return it with its end offset.

    Raises:
        MalformedPacketStream: if the packet ends before it.
    """
    end = start + 2 + int.from_bytes(packet[start : start + 2], "big")
    if end > len(packet):
        raise MalformedPacketStream("a string longer than its packet")
    return packet[start + 2 : end].decode("utf-8", "replace"), end


def read_publish_topic(packet: bytes) -> str:
    """Return the topic of a complete PUBLISH packet.

    Raises:
        MalformedPacketStream: if it has none.
    """
    return _read_prefixed_string(packet, _variable_header_offset(packet))[0]


def read_client_identity(packet: bytes) -> ClientIdentity:
    """Return the client identity stated in a complete CONNECT packet.

    Raises:
        MalformedPacketStream: if it cannot be read.
    """
    _, start = _read_prefixed_string(packet, _variable_header_offset(packet))  # the protocol's name
    if start + 4 > len(packet):
        raise MalformedPacketStream("a CONNECT packet that is too short")
    flags = packet[start + 1]
    client_id, start = _read_prefixed_string(
        packet, start + 4
    )  # skip the protocol level, flags and keep-alive
    if flags & 0x04:  # skip the last will's topic and payload
        _, start = _read_prefixed_string(packet, start)
        _, start = _read_prefixed_string(packet, start)
    return ClientIdentity(client_id, _read_prefixed_string(packet, start)[0] if flags & 0x80 else None)
