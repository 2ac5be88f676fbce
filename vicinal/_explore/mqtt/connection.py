"""One client's connection to the simulated broker, and the packets that the broker writes to it."""

from typing import TYPE_CHECKING, Protocol

from vicinal._explore.mqtt.wire import (
    Kind,
    Malformed,
    Property,
    Reason,
    encode_packet,
    encode_properties,
    encode_property,
    encode_text,
)

if TYPE_CHECKING:
    from vicinal._explore.mqtt.packets import Connect, Message, Publish

_MAX_TOPIC_ALIAS = 10  # Mosquitto's default
_CLIENT_ID_REJECTED = 2  # a return code of MQTT 3.1.1


class Outlet(Protocol):
    """Where a connection's packets go."""

    def write(self, packet: bytes) -> None:
        """Send a packet."""

    def close(self) -> None:
        """End the connection after the packets so far."""


class Connection:
    """A connection whose CONNECT has arrived.

    Attributes:
        client_id: the id of its session, which the broker chooses if the client has not.
    """

    def __init__(self, outlet: Outlet, connect: Connect) -> None:
        self.connect = connect
        self.client_id = connect.client_id
        self.is_v5 = connect.level == 5
        self._outlet = outlet
        self._aliases: dict[int, str] = {}

    def resolve_alias(self, publish: Publish) -> Message:
        """Return the message of a PUBLISH with its full topic, or raise ``Malformed``."""
        message = publish.message
        if publish.alias is None:
            return message
        if publish.alias > _MAX_TOPIC_ALIAS:
            raise Malformed(f"the topic alias {publish.alias}, although the greatest is {_MAX_TOPIC_ALIAS}")
        if message.topic:
            self._aliases[publish.alias] = message.topic
        elif publish.alias not in self._aliases:
            raise Malformed(f"the topic alias {publish.alias}, which this connection has not defined")
        return message._replace(topic=self._aliases[publish.alias])

    def accept(self, *, has_session: bool) -> None:
        """Send the CONNACK. That of MQTT 3.1 cannot say whether the client has a session."""
        has_session &= self.connect.level > 3
        properties = [encode_property(Property.TOPIC_ALIAS_MAXIMUM, _MAX_TOPIC_ALIAS)]
        if not self.connect.client_id:
            properties.append(encode_property(Property.ASSIGNED_CLIENT_ID, self.client_id))
        block = encode_properties(properties, is_v5=self.is_v5)
        self.send(Kind.CONNACK, bytes([has_session, Reason.SUCCESS]) + block)

    def reject_client_id(self) -> None:
        """Send a negative CONNACK of MQTT 3.1.1."""
        self.send(Kind.CONNACK, bytes([False, _CLIENT_ID_REJECTED]))

    def send(self, kind: Kind, body: bytes = b"") -> None:
        """Send any packet other than a PUBLISH."""
        self._outlet.write(encode_packet(kind, body))

    def acknowledge(self, kind: Kind, packet_id: int, reason: Reason = Reason.SUCCESS) -> None:
        """Send a PUBACK, PUBREC, PUBREL or PUBCOMP."""
        self.send(kind, packet_id.to_bytes(2) + (bytes([reason]) if reason and self.is_v5 else b""))

    def answer_filters(self, kind: Kind, packet_id: int, reasons: list[int]) -> None:
        """Send a SUBACK or UNSUBACK, with one code for each filter."""
        codes = bytes(reasons) if kind == Kind.SUBACK or self.is_v5 else b""
        self.send(kind, packet_id.to_bytes(2) + encode_properties(is_v5=self.is_v5) + codes)

    def publish(self, message: Message, packet_id: int, now: float, *, is_duplicate: bool = False) -> bool:
        """Send a PUBLISH. Return False instead if it is larger than the client allows."""
        properties = [message.properties]
        if message.lifetime is not None:
            seconds_left = max(0, message.lifetime - int(now - message.published_at))
            properties.append(encode_property(Property.MESSAGE_EXPIRY, seconds_left))
        body = encode_text(message.topic) + (packet_id.to_bytes(2) if message.qos else b"")
        body += encode_properties(properties, is_v5=self.is_v5) + message.payload
        packet = encode_packet(Kind.PUBLISH, body, is_duplicate << 3 | message.qos << 1 | message.retain)
        if len(packet) > self.connect.max_packet_bytes:
            return False
        self._outlet.write(packet)
        return True

    def close(self, reason: Reason | None = None) -> None:
        """End the connection. In MQTT 5, a DISCONNECT first gives the ``reason``, if there is one."""
        if reason is not None and self.is_v5:
            self.send(Kind.DISCONNECT, bytes([reason]) + encode_properties(is_v5=True))
        self._outlet.close()
