"""The packets of a client that uses MQTT 3.1.1 at QoS 0 in clean sessions. Sections are the standard's."""

import functools
from collections.abc import Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal.broker.transport import Address, Will

# The first byte of a packet holds its type and flags (section 2.2).
_CONNECT = 0x10
CONNACK = 0x20
PUBLISH = 0x30
_SUBSCRIBE = 0x82
SUBACK = 0x90
PINGRESP = 0xD0
_RETAIN = 0x01
# The bits of that byte that hold the type and, in a PUBLISH, the QoS.
TYPE_AND_QOS = 0xF6

# These two packets have no content.
PINGREQ_PACKET = b"\xc0\x00"
DISCONNECT_PACKET = b"\xe0\x00"

# The protocol level and the flags of CONNECT (section 3.1.2).
_LEVEL_3_1_1 = 4
_CLEAN_SESSION = 0x02
_HAS_WILL = 0x04
_RETAINS_WILL = 0x20
_HAS_PASSWORD = 0x40
_HAS_USER = 0x80

# The codes with which CONNACK refuses a connection (section 3.2.2.3).
IDENTIFIER_REJECTED = 2
SERVER_UNAVAILABLE = 3
REFUSALS = {
    1: "unacceptable protocol version",
    IDENTIFIER_REJECTED: "identifier rejected",
    SERVER_UNAVAILABLE: "broker unavailable",
    4: "bad user name or password",
    5: "not authorised",
}

# Packet ids count from 1 to this number (section 2.3.1).
MAX_PACKET_ID = 0xFFFF


def encode_connect(client_id: str, login: Address, will: Will | None, keepalive: int) -> bytes:
    """Return a CONNECT packet (section 3.1). MQTT 3.1.1 has no password without a user."""
    flags = _CLEAN_SESSION
    fields = [client_id.encode()]
    if will is not None:
        flags |= _HAS_WILL | _RETAINS_WILL
        fields += [will.topic.encode(), will.payload]
    if login.user is not None:
        flags |= _HAS_USER
        fields.append(login.user.encode())
        if login.password is not None:
            flags |= _HAS_PASSWORD
            fields.append(login.password.encode())
    header = _prefix_length(b"MQTT") + bytes([_LEVEL_3_1_1, flags]) + keepalive.to_bytes(2)
    content = header + b"".join(map(_prefix_length, fields))
    return _encode_fixed_header(_CONNECT, len(content)) + content


def encode_subscribe(packet_id: int, topics: Sequence[str]) -> bytes:
    """Return a SUBSCRIBE packet that asks for each topic filter at QoS 0 (section 3.8)."""
    content = packet_id.to_bytes(2) + b"".join(_prefix_length(topic.encode()) + b"\0" for topic in topics)
    return _encode_fixed_header(_SUBSCRIBE, len(content)) + content


# Cache the headers, since most messages of a run share a few topics and lengths.
@functools.lru_cache(maxsize=4096)
def encode_publish_header(topic: str, payload_size: int, retain: bool) -> bytes:
    """Return the header of a QoS 0 PUBLISH packet, including the topic (section 3.3)."""
    name = _prefix_length(topic.encode())
    return _encode_fixed_header(PUBLISH | _RETAIN if retain else PUBLISH, len(name) + payload_size) + name


def _encode_fixed_header(kind: int, size: int) -> bytes:
    """Return the first byte, and the content's size as a little-endian varint (section 2.2.3)."""
    header = bytearray([kind])
    while size >= 0x80:
        header.append(size & 0x7F | 0x80)
        size >>= 7
    header.append(size)
    return bytes(header)


def _prefix_length(field: bytes) -> bytes:
    return len(field).to_bytes(2) + field
