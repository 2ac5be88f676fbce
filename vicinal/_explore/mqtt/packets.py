"""Parse and validate the packets that an MQTT client sends."""

from typing import NamedTuple

from vicinal._explore.mqtt.topic_filters import is_shared, require_filter, require_topic
from vicinal._explore.mqtt.wire import (
    MAX_BODY_BYTES,
    Fields,
    Kind,
    Malformed,
    Properties,
    Property,
    Reason,
    open_packet,
)

NEVER = 2**32 - 1  # the expiry interval of a session that does not expire
MAX_PACKET_ID = 2**16 - 1
_FORWARDED = (
    Property.PAYLOAD_FORMAT,
    Property.CONTENT_TYPE,
    Property.RESPONSE_TOPIC,
    Property.CORRELATION_DATA,
    Property.USER_PROPERTY,
)
_OF_WILL = (*_FORWARDED, Property.MESSAGE_EXPIRY, Property.WILL_DELAY)
_OF_PUBLISH = (*_FORWARDED, Property.MESSAGE_EXPIRY, Property.TOPIC_ALIAS, Property.SUBSCRIPTION_ID)
_OF_CONNECT = (
    Property.SESSION_EXPIRY,
    Property.AUTHENTICATION_METHOD,
    Property.AUTHENTICATION_DATA,
    Property.REQUEST_PROBLEM_INFORMATION,
    Property.REQUEST_RESPONSE_INFORMATION,
    Property.RECEIVE_MAXIMUM,
    Property.TOPIC_ALIAS_MAXIMUM,
    Property.MAXIMUM_PACKET_SIZE,
)
_OF_DISCONNECT = (Property.SESSION_EXPIRY, Property.REASON_STRING, Property.SERVER_REFERENCE)


class UnknownLevel(Malformed):
    """A CONNECT asks for a version of MQTT that does not exist. The broker must say so before it closes."""


class Message(NamedTuple):
    """A publication or a will.

    Attributes:
        properties: those of MQTT 5 that reach the subscribers, encoded.
        lifetime: the seconds after which it expires, or None.
        published_at: the time at which the broker has routed it.
    """

    topic: str
    payload: bytes
    qos: int
    retain: bool
    properties: bytes = b""
    lifetime: int | None = None
    published_at: float = 0.0

    def has_expired(self, now: float) -> bool:
        """Return whether it is too late to begin a delivery."""
        return self.lifetime is not None and now > self.published_at + self.lifetime


class Subscription(NamedTuple):
    """The options of a topic filter.

    Attributes:
        no_local: whether the client's own messages are left out.
        keeps_retain: whether live messages keep their retain flag.
        retain_handling: when retained messages are sent: 0 always, 1 if the subscription is new, 2 never.
        identifier: a number that its messages carry, or None.
    """

    qos: int
    no_local: bool
    keeps_retain: bool
    retain_handling: int
    identifier: int | None


class Connect(NamedTuple):
    """A CONNECT. Times are in seconds.

    Attributes:
        level: 3 for MQTT 3.1, 4 for 3.1.1, and 5.
        is_clean: whether an existing session is discarded.
        session_expiry: how long the session outlives the connection.
        receive_maximum: how many messages may wait for their acknowledgements.
    """

    level: int
    client_id: str
    is_clean: bool
    keep_alive: int
    session_expiry: int
    will: Message | None
    will_delay: int
    receive_maximum: int
    max_packet_bytes: int
    has_authentication_method: bool


class Publish(NamedTuple):
    """A PUBLISH. With an ``alias``, its topic may be empty."""

    message: Message
    packet_id: int
    is_duplicate: bool
    alias: int | None
    has_subscription_id: bool


class Acknowledgement(NamedTuple):
    """A PUBACK, PUBREC, PUBREL or PUBCOMP."""

    kind: Kind
    packet_id: int
    reason: int


class Subscribe(NamedTuple):
    """A SUBSCRIBE."""

    packet_id: int
    filters: list[tuple[str, Subscription]]


class Unsubscribe(NamedTuple):
    """An UNSUBSCRIBE."""

    packet_id: int
    filters: list[str]


class Ping(NamedTuple):
    """A PINGREQ."""


class Disconnect(NamedTuple):
    """A DISCONNECT. Its ``session_expiry``, if any, replaces that of the CONNECT."""

    reason: int
    session_expiry: int | None


type Packet = Connect | Publish | Acknowledgement | Subscribe | Unsubscribe | Ping | Disconnect


def parse_packet(data: bytes, *, is_v5: bool) -> Packet:
    """Return the content of one whole packet. A CONNECT states its own version.

    Raises:
        Malformed: if it breaks a rule of MQTT, or is of a kind that only a broker sends.
    """
    kind, flags, fields = open_packet(data, is_v5=is_v5)
    packet: Packet
    match kind:
        case Kind.CONNECT:
            packet = _read_connect(fields)
        case Kind.PUBLISH:
            packet = _read_publish(fields, flags)
        case Kind.PUBACK | Kind.PUBREC | Kind.PUBREL | Kind.PUBCOMP:
            packet_id = _read_packet_id(fields)
            packet = Acknowledgement(kind, packet_id, _read_reason(fields, (Property.REASON_STRING,))[0])
        case Kind.SUBSCRIBE:
            packet = _read_subscribe(fields)
        case Kind.UNSUBSCRIBE:
            packet = _read_unsubscribe(fields)
        case Kind.PINGREQ:
            packet = Ping()
        case Kind.DISCONNECT:
            reason, numbers = _read_reason(fields, _OF_DISCONNECT)
            packet = Disconnect(reason, numbers.get(Property.SESSION_EXPIRY))
        case _:
            raise Malformed(f"an unexpected {kind.name}")
    if fields.has_more:
        raise Malformed(f"{kind.name} with bytes after its last field")
    return packet


def _read_connect(fields: Fields) -> Connect:
    name = fields.read_text()
    level = fields.read_number(1)
    if (name, level) not in (("MQIsdp", 3), ("MQTT", 4), ("MQTT", 5)):
        error = UnknownLevel if name in ("MQIsdp", "MQTT") else Malformed
        raise error(f"CONNECT for the unknown protocol {name!r:.20}, level {level}")
    fields.is_v5 = level == 5
    flags = fields.read_number(1)
    is_clean = bool(flags & 2)
    has_will = bool(flags & 4)
    will_qos = flags >> 3 & 3
    retains_will = bool(flags & 32)
    has_password = bool(flags & 64)
    has_user = bool(flags & 128)
    if flags & 1 or will_qos == 3 or (not has_will and (will_qos or retains_will)):
        raise Malformed(f"CONNECT with the invalid flags {flags:08b}")
    if has_password and not has_user and not fields.is_v5:
        raise Malformed("CONNECT with a password, but no user name")

    keep_alive = fields.read_number(2)
    properties = fields.read_properties(_OF_CONNECT)
    client_id = fields.read_text()
    will, will_delay = _read_will(fields, will_qos, retain=retains_will) if has_will else (None, 0)
    if has_user:
        fields.read_text()
    if has_password:
        fields.read_binary()

    numbers = properties.numbers
    return Connect(
        level=level,
        client_id=client_id,
        is_clean=is_clean,
        keep_alive=keep_alive,
        session_expiry=numbers.get(Property.SESSION_EXPIRY, 0 if is_clean or fields.is_v5 else NEVER),
        will=will,
        will_delay=will_delay,
        receive_maximum=numbers.get(Property.RECEIVE_MAXIMUM, MAX_PACKET_ID),
        max_packet_bytes=numbers.get(Property.MAXIMUM_PACKET_SIZE, MAX_BODY_BYTES),
        has_authentication_method=Property.AUTHENTICATION_METHOD in dict(properties.encoded),
    )


def _read_will(fields: Fields, qos: int, *, retain: bool) -> tuple[Message, int]:
    """Return the will, and its delay in seconds."""
    properties = fields.read_properties(_OF_WILL)
    topic = fields.read_text()
    require_topic(topic)
    will = _add_properties(Message(topic, fields.read_binary(), qos, retain), properties)
    return will, properties.numbers.get(Property.WILL_DELAY, 0)


def _read_publish(fields: Fields, flags: int) -> Publish:
    qos = flags >> 1 & 3
    is_duplicate = bool(flags & 8)
    if qos == 3 or (is_duplicate and not qos):
        raise Malformed(f"PUBLISH with the flags {flags:04b}")
    topic = fields.read_text()
    packet_id = _read_packet_id(fields) if qos else 0
    properties = fields.read_properties(_OF_PUBLISH)
    alias = properties.numbers.get(Property.TOPIC_ALIAS)
    if topic or alias is None:
        require_topic(topic)
    message = _add_properties(Message(topic, fields.read_rest(), qos, bool(flags & 1)), properties)
    return Publish(message, packet_id, is_duplicate, alias, Property.SUBSCRIPTION_ID in properties.numbers)


def _add_properties(message: Message, properties: Properties) -> Message:
    if not properties.encoded:
        return message
    forwarded = b"".join(data for name, data in properties.encoded if name in _FORWARDED)
    return message._replace(properties=forwarded, lifetime=properties.numbers.get(Property.MESSAGE_EXPIRY))


def _read_subscribe(fields: Fields) -> Subscribe:
    packet_id = _read_packet_id(fields)
    identifier = fields.read_properties((Property.SUBSCRIPTION_ID,)).numbers.get(Property.SUBSCRIPTION_ID)
    if identifier == 0:
        raise Malformed("SUBSCRIBE with the subscription identifier 0")
    filters: list[tuple[str, Subscription]] = []
    while fields.has_more or not filters:
        pattern = _read_filter(fields)
        options = fields.read_number(1)
        subscription = Subscription(
            options & 3, bool(options & 4), bool(options & 8), options >> 4, identifier
        )
        is_valid = subscription.qos < 3 and subscription.retain_handling < 3 if fields.is_v5 else options < 3
        if not is_valid or (subscription.no_local and is_shared(pattern)):
            raise Malformed(f"SUBSCRIBE to {pattern!r:.60} with the invalid options {options:08b}")
        filters.append((pattern, subscription))
    return Subscribe(packet_id, filters)


def _read_unsubscribe(fields: Fields) -> Unsubscribe:
    packet_id = _read_packet_id(fields)
    fields.read_properties(())
    filters = [_read_filter(fields)]
    while fields.has_more:
        filters.append(_read_filter(fields))
    return Unsubscribe(packet_id, filters)


def _read_filter(fields: Fields) -> str:
    pattern = fields.read_text()
    require_filter(pattern)
    return pattern


def _read_packet_id(fields: Fields) -> int:
    packet_id = fields.read_number(2)
    if not packet_id:
        raise Malformed("the packet identifier 0")
    return packet_id


def _read_reason(fields: Fields, allowed: tuple[Property, ...]) -> tuple[int, dict[int, int]]:
    """Return the reason code and the numeric properties with which a packet of MQTT 5 may end."""
    reason = fields.read_number(1) if fields.is_v5 and fields.has_more else Reason.SUCCESS
    return reason, fields.read_properties(allowed).numbers if fields.has_more else {}
