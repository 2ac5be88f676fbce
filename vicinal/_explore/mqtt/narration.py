"""Name the packets of an MQTT connection for diagrams. Nothing here affects a run or its digest."""

import enum
from typing import NamedTuple

from vicinal._explore.mqtt.packets import (
    NEVER,
    Connect,
    Disconnect,
    Publish,
    Subscribe,
    Unsubscribe,
    parse_packet,
)
from vicinal._explore.mqtt.wire import MAX_BODY_BYTES, Fields, Kind, Malformed, Reason, open_packet
from vicinal.broker._faults.packets import MalformedPacketStream, PacketSplitter
from vicinal.interface.errors import format_name_list

_FIRST_BYTE = bytes([Kind.CONNECT << 4])
_PROTOCOL_NAMES = (b"\0\4MQTT", b"\0\6MQIsdp")
_NAME_END = 13  # the name follows a header of two to five bytes
_TOPIC_CHARS = 60
_PAYLOAD_CHARS = 40
_SHOWN_PACKETS = 2  # of one segment


class Weight(enum.IntEnum):
    """How much a diagram wants to show a segment."""

    PING = 0  # omitted first
    ORDINARY = 1
    SESSION = 2  # it begins or ends a session or a subscription, which explains much of what follows


_WEIGHTS = {
    Kind.PINGREQ: Weight.PING,
    Kind.PINGRESP: Weight.PING,
    Kind.CONNECT: Weight.SESSION,
    Kind.CONNACK: Weight.SESSION,
    Kind.SUBSCRIBE: Weight.SESSION,
    Kind.UNSUBSCRIBE: Weight.SESSION,
    Kind.DISCONNECT: Weight.SESSION,
}
_REASONS = {reason.value: reason.name.lower().replace("_", " ") for reason in Reason}


class Caption(NamedTuple):
    """What a diagram says about a segment."""

    text: str
    weight: Weight


def begins_mqtt(data: bytes) -> bool:
    """Return whether the first bytes that a client writes are those of a CONNECT."""
    return data.startswith(_FIRST_BYTE) and any(name in data[:_NAME_END] for name in _PROTOCOL_NAMES)


class Narrator:
    """Follows both directions of one connection.

    Attributes:
        client: the agent that has opened it.
        keep_alive: the seconds that its CONNECT states, or 0.
    """

    def __init__(self, client: str) -> None:
        self.client = client
        self.keep_alive = 0
        self._is_v5 = False
        self._is_lost = False  # the bytes have stopped being MQTT
        self._splitters = {is_client: PacketSplitter(MAX_BODY_BYTES) for is_client in (False, True)}

    def follow(self, sender: str, data: bytes) -> Caption | None:
        """Take the next bytes of one direction, and name the packets that they complete."""
        if self._is_lost:
            return None
        try:
            packets = self._splitters[sender == self.client].feed(data)
            captions = [self._describe(packet) for packet in packets]
        except Malformed, MalformedPacketStream:
            self._is_lost = True
            return None
        if not captions:
            return Caption(f"{len(data):,} bytes of a longer packet", Weight.ORDINARY)
        text = format_name_list([caption.text for caption in captions], _SHOWN_PACKETS)
        return Caption(text, max(caption.weight for caption in captions))

    def _describe(self, data: bytes) -> Caption:
        kind, _, fields = open_packet(data, is_v5=self._is_v5)
        details = ""
        if kind == Kind.CONNACK:
            details = _describe_connack(fields)
        elif kind in (Kind.CONNECT, Kind.PUBLISH, Kind.SUBSCRIBE, Kind.UNSUBSCRIBE, Kind.DISCONNECT):
            details = self._describe_content(data)
        return Caption(f"{kind.name} {details}".rstrip(), _WEIGHTS.get(kind, Weight.ORDINARY))

    def _describe_content(self, data: bytes) -> str:
        """Leave out packet ids, which would keep a diagram from folding repeats."""
        match packet := parse_packet(data, is_v5=self._is_v5):
            case Connect():
                self._is_v5 = packet.level == 5
                self.keep_alive = packet.keep_alive
                return _describe_connect(packet)
            case Publish():
                return _describe_publish(packet)
            case Subscribe():
                return ", ".join(
                    f"{_name_filter(name)} (QoS {options.qos})" for name, options in packet.filters
                )
            case Unsubscribe():
                return ", ".join(map(_name_filter, packet.filters))
            case Disconnect() if packet.reason:
                return f"({_REASONS.get(packet.reason, f'reason {packet.reason:#04x}')})"
        return ""


def _describe_connect(connect: Connect) -> str:
    if not connect.session_expiry:
        session = "clean session" if connect.is_clean else "session ends with the connection"
    else:
        session = (
            "lasting session" if connect.session_expiry == NEVER else f"session of {connect.session_expiry} s"
        )
        if connect.is_clean:
            session = f"clean start, {session}"
    will = "no will"
    if connect.will is not None:
        will = f"{'retained will' if connect.will.retain else 'will'} {_quote(connect.will.topic)}"
    return f"{_quote(connect.client_id)} ({session}, {will}, keep-alive {connect.keep_alive} s)"


def _describe_connack(fields: Fields) -> str:
    has_session = fields.read_number(1)
    if code := fields.read_number(1):
        return f"(refused with code {code})"
    return "(session present)" if has_session else "(new session)"


def _describe_publish(publish: Publish) -> str:
    message = publish.message
    remarks = [f"QoS {message.qos}"]
    if message.retain:
        remarks.append("retain")
    if publish.is_duplicate:
        remarks.append("duplicate")
    topic = _quote(message.topic) if message.topic else f"to alias {publish.alias}"
    return f"{topic} {_describe_payload(message.payload)} ({', '.join(remarks)})"


def _describe_payload(payload: bytes) -> str:
    start = payload[: 4 * (_PAYLOAD_CHARS + 1)].decode(errors="replace")[: _PAYLOAD_CHARS + 1]
    if "\ufffd" in start or not "".join(start.split()).isprintable():
        return f"{len(payload):,} bytes"
    return _quote(start, _PAYLOAD_CHARS)


def _name_filter(pattern: str) -> str:
    """Put the wildcard "#" into words, because Mermaid needs an escape for it that is hard to read."""
    if pattern == "#":
        return "all topics"
    return f"{_quote(pattern[:-2])} and below" if pattern.endswith("/#") else _quote(pattern)


def _quote(text: str, width: int = _TOPIC_CHARS) -> str:
    return repr(text if len(text) <= width else f"{text[:width]}...")
