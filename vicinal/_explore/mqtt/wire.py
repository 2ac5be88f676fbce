"""The fields of which MQTT's packets consist, as the OASIS standards 3.1.1 and 5.0 define them."""

import enum
from collections.abc import Collection, Iterable
from typing import NamedTuple

MAX_BODY_BYTES = 268_435_455  # the most that a packet's header can state
_MAX_LENGTH_BYTES = 4


class Kind(enum.IntEnum):
    """The type of a packet, which is the upper half of its first byte."""

    CONNECT = 1
    CONNACK = 2
    PUBLISH = 3
    PUBACK = 4
    PUBREC = 5
    PUBREL = 6
    PUBCOMP = 7
    SUBSCRIBE = 8
    SUBACK = 9
    UNSUBSCRIBE = 10
    UNSUBACK = 11
    PINGREQ = 12
    PINGRESP = 13
    DISCONNECT = 14
    AUTH = 15

    @property
    def flags(self) -> int:
        """The lower half of the first byte. Only that of a PUBLISH varies."""
        return 2 if self in (Kind.PUBREL, Kind.SUBSCRIBE, Kind.UNSUBSCRIBE) else 0


class Reason(enum.IntEnum):
    """The reason codes of MQTT 5 that the broker reads or writes."""

    SUCCESS = 0
    DISCONNECT_WITH_WILL = 0x04
    NO_SUBSCRIPTION_EXISTED = 0x11
    FAILURE = 0x80  # this and all higher codes are errors
    MALFORMED_PACKET = 0x81
    SESSION_TAKEN_OVER = 0x8E
    PACKET_ID_NOT_FOUND = 0x92


class Property(enum.IntEnum):
    """The properties of MQTT 5 that the broker reads or writes."""

    PAYLOAD_FORMAT = 0x01
    MESSAGE_EXPIRY = 0x02
    CONTENT_TYPE = 0x03
    RESPONSE_TOPIC = 0x08
    CORRELATION_DATA = 0x09
    SUBSCRIPTION_ID = 0x0B
    SESSION_EXPIRY = 0x11
    ASSIGNED_CLIENT_ID = 0x12
    AUTHENTICATION_METHOD = 0x15
    AUTHENTICATION_DATA = 0x16
    REQUEST_PROBLEM_INFORMATION = 0x17
    WILL_DELAY = 0x18
    REQUEST_RESPONSE_INFORMATION = 0x19
    SERVER_REFERENCE = 0x1C
    REASON_STRING = 0x1F
    RECEIVE_MAXIMUM = 0x21
    TOPIC_ALIAS_MAXIMUM = 0x22
    TOPIC_ALIAS = 0x23
    USER_PROPERTY = 0x26
    MAXIMUM_PACKET_SIZE = 0x27


# A property that is a number of fixed size -> its bytes, and its least and greatest value
_NUMBERS = {
    Property.PAYLOAD_FORMAT: (1, 0, 1),
    Property.MESSAGE_EXPIRY: (4, 0, 2**32 - 1),
    Property.SESSION_EXPIRY: (4, 0, 2**32 - 1),
    Property.REQUEST_PROBLEM_INFORMATION: (1, 0, 1),
    Property.WILL_DELAY: (4, 0, 2**32 - 1),
    Property.REQUEST_RESPONSE_INFORMATION: (1, 0, 1),
    Property.RECEIVE_MAXIMUM: (2, 1, 2**16 - 1),
    Property.TOPIC_ALIAS_MAXIMUM: (2, 0, 2**16 - 1),
    Property.TOPIC_ALIAS: (2, 1, 2**16 - 1),
    Property.MAXIMUM_PACKET_SIZE: (4, 1, 2**32 - 1),
}


class Malformed(Exception):
    """A packet breaks a rule of MQTT. The text says which."""


class Properties(NamedTuple):
    """The properties of a packet.

    Attributes:
        numbers: the values of those that are numbers.
        encoded: each one in order, with its bytes.
    """

    numbers: dict[int, int]
    encoded: list[tuple[int, bytes]]


class Fields:
    """A reader of consecutive fields. Its methods raise ``Malformed``.

    Args:
        is_v5: whether the fields include properties.
    """

    def __init__(self, data: bytes, *, is_v5: bool = False) -> None:
        self.is_v5 = is_v5
        self._data = data
        self._position = 0

    @property
    def has_more(self) -> bool:
        """Whether any bytes are unread."""
        return self._position < len(self._data)

    def read_bytes(self, size: int) -> bytes:
        start = self._position
        self._position += size
        if self._position > len(self._data):
            raise Malformed("a packet that ends inside a field")
        return self._data[start : self._position]

    def read_rest(self) -> bytes:
        return self.read_bytes(len(self._data) - self._position)

    def read_number(self, size: int) -> int:
        return int.from_bytes(self.read_bytes(size))

    def read_variable_number(self) -> int:
        number = 0
        for place in range(_MAX_LENGTH_BYTES):
            has_next, digit = divmod(self.read_number(1), 128)
            number += digit << 7 * place
            if not has_next:
                return number
        raise Malformed(f"a length of more than {_MAX_LENGTH_BYTES} bytes")

    def read_binary(self) -> bytes:
        return self.read_bytes(self.read_number(2))

    def read_text(self) -> str:
        data = self.read_binary()
        if b"\0" in data:
            raise Malformed(f"a string with a null character, {data!r:.60}")
        try:
            return data.decode()
        except UnicodeDecodeError:
            raise Malformed(f"a string that is not UTF-8, {data!r:.60}") from None

    def read_properties(self, allowed: Collection[int]) -> Properties:
        """Read a block of properties, which MQTT 3.1.1 lacks. A user property is always allowed."""
        found = Properties({}, [])
        if not self.is_v5:
            return found
        block = Fields(self.read_bytes(self.read_variable_number()))
        seen = set()
        while block.has_more:
            start = block._position
            name = block.read_number(1)
            if name != Property.USER_PROPERTY and name not in allowed:
                raise Malformed(f"the property {name:#04x} in a packet that cannot have it")
            if name in seen and name not in (Property.USER_PROPERTY, Property.SUBSCRIPTION_ID):
                raise Malformed(f"the property {name:#04x} twice")
            seen.add(name)
            if (number := block._read_value(Property(name))) is not None:
                found.numbers[name] = number
            found.encoded.append((name, block._data[start : block._position]))
        return found

    def _read_value(self, name: Property) -> int | None:
        """Read the value of a property, and return it if it is a number."""
        if name in _NUMBERS:
            size, least, greatest = _NUMBERS[name]
            number = self.read_number(size)
            if not least <= number <= greatest:
                raise Malformed(f"the value {number} for the property {name:#04x}")
            return number
        if name == Property.SUBSCRIPTION_ID:
            return self.read_variable_number()
        if name in (Property.CORRELATION_DATA, Property.AUTHENTICATION_DATA):
            self.read_binary()
        else:
            self.read_text()
        if name == Property.USER_PROPERTY:
            self.read_text()
        return None


def open_packet(packet: bytes, *, is_v5: bool) -> tuple[Kind, int, Fields]:
    """Return the kind and the flags of a whole packet, and a reader of its body."""
    fields = Fields(packet, is_v5=is_v5)
    number, flags = divmod(fields.read_number(1), 16)
    fields.read_variable_number()
    if not number:
        raise Malformed("a packet of the reserved type 0")
    kind = Kind(number)
    if kind != Kind.PUBLISH and flags != kind.flags:
        raise Malformed(f"{kind.name} with the flags {flags:04b}")
    return kind, flags, fields


def encode_variable_number(number: int) -> bytes:
    """Return a number in digits of seven bits, the lowest first."""
    digits = bytearray()
    while number >= 128:
        number, digit = divmod(number, 128)
        digits.append(digit + 128)
    return bytes([*digits, number])


def encode_text(text: str) -> bytes:
    """Return a string with its length in front."""
    data = text.encode()
    return len(data).to_bytes(2) + data


def encode_property(name: Property, value: int | str) -> bytes:
    """Return a property whose value is a number or one string."""
    if isinstance(value, str):
        return bytes([name]) + encode_text(value)
    if name == Property.SUBSCRIPTION_ID:
        return bytes([name]) + encode_variable_number(value)
    return bytes([name]) + value.to_bytes(_NUMBERS[name][0])


def encode_properties(properties: Iterable[bytes] = (), *, is_v5: bool) -> bytes:
    """Return a block of encoded properties, or nothing for MQTT 3.1.1."""
    if not is_v5:
        return b""
    data = b"".join(properties)
    return encode_variable_number(len(data)) + data


def encode_packet(kind: Kind, body: bytes, flags: int = 0) -> bytes:
    """Return a whole packet. Only a PUBLISH takes ``flags``."""
    return bytes([kind << 4 | kind.flags | flags]) + encode_variable_number(len(body)) + body
