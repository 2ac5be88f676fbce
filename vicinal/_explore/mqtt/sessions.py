"""What the simulated broker knows of each client id, and the form in which that survives a crash."""

from dataclasses import dataclass, field
from typing import Any

from vicinal._explore.mqtt.packets import MAX_PACKET_ID, Message, Subscription


@dataclass
class Session:
    """The state of one client id. Times are in seconds.

    Attributes:
        expiry: how long it outlives a connection.
        disconnected_at: the time at which its connection ended, or None while it has one.
        subscriptions: a topic filter -> its options.
        queued: the messages that have not been sent yet.
        unacknowledged: a packet id -> the message that was sent with it, or None after its PUBREC.
        unreleased: a packet id -> the client's message at QoS 2 that waits for its PUBREL.
    """

    client_id: str
    expiry: int = 0
    disconnected_at: float | None = None
    will: Message | None = None
    will_delay: int = 0
    subscriptions: dict[str, Subscription] = field(default_factory=dict)
    queued: list[Message] = field(default_factory=list)
    unacknowledged: dict[int, Message | None] = field(default_factory=dict)
    unreleased: dict[int, Message] = field(default_factory=dict)
    last_packet_id: int = 0

    @property
    def deadline(self) -> float | None:
        """The time at which its will is due, or else at which it expires. None while it is connected."""
        if self.disconnected_at is None:
            return None
        return self.disconnected_at + (
            self.expiry if self.will is None else min(self.expiry, self.will_delay)
        )

    def take_packet_id(self) -> int:
        """Return the next id that no unacknowledged message has. One must be free."""
        while True:
            self.last_packet_id = self.last_packet_id % MAX_PACKET_ID + 1
            if self.last_packet_id not in self.unacknowledged:
                return self.last_packet_id

    def to_stored(self) -> dict[str, object] | None:
        """Return what must survive a crash as plain data, or None if nothing must."""
        if not self.expiry:
            return None if self.will is None else {"client_id": self.client_id, "will": tuple(self.will)}
        return vars(self) | {
            "will": _to_tuple(self.will),
            "subscriptions": [(pattern, *options) for pattern, options in self.subscriptions.items()],
            "queued": [tuple(message) for message in self.queued],
            "unacknowledged": [(number, _to_tuple(sent)) for number, sent in self.unacknowledged.items()],
            "unreleased": [(number, tuple(message)) for number, message in self.unreleased.items()],
        }

    @classmethod
    def from_stored(cls, data: dict[str, Any]) -> Session:
        """Return the session of which ``to_stored`` has given ``data``."""
        converted: dict[str, Any] = {
            "will": _to_message(data["will"]),
            "subscriptions": {row[0]: Subscription(*row[1:]) for row in data.get("subscriptions", ())},
            "queued": [Message(*row) for row in data.get("queued", ())],
            "unacknowledged": {number: _to_message(row) for number, row in data.get("unacknowledged", ())},
            "unreleased": {number: Message(*row) for number, row in data.get("unreleased", ())},
        }
        return cls(**data | converted)


def _to_tuple(message: Message | None) -> tuple[object, ...] | None:
    return None if message is None else tuple(message)


def _to_message(row: tuple[Any, ...] | None) -> Message | None:
    return None if row is None else Message(*row)
