"""Recognise the connections that carry MQTT, and keep the captions of their segments for the trace."""

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from vicinal._explore.mqtt.narration import Caption, Narrator, begins_mqtt

if TYPE_CHECKING:
    from vicinal._explore.interception.segments import Segment
    from vicinal._explore.mqtt.packets import Message

_FIRST_WRITE = 2  # the number of a client's segment that follows "connect" and "connected"


@dataclass
class BrokerRecord:
    """The last payload of each topic, the timed messages of ``publish``, and how many of them were sent."""

    last: dict[str, str] = field(default_factory=dict)
    planned: list[tuple[float, Message]] = field(default_factory=list)
    published: int = 0


class MqttWatch:
    """The MQTT connections of one run, on any port and to any broker.

    Attributes:
        keep_alives: an agent -> the longest keep-alive that it has asked for, in seconds.
        broker_ports: the ports at which ``mqtt_broker`` has listened.
        records: a broker's agent and port -> what the test knows of it, which its crashes do not erase.
    """

    def __init__(self) -> None:
        self.keep_alives: dict[str, int] = {}
        self.broker_ports: set[int] = set()
        self.records: dict[tuple[str, int], BrokerRecord] = {}
        self._narrators: dict[int, Narrator] = {}  # by connection
        # A connection -> the sender and number of a segment that has not arrived -> its caption
        self._captions: dict[int, dict[tuple[str, int], Caption]] = {}

    def follow(self, sender: str, segment: Segment) -> None:
        """Note a segment with data when it is first sent."""
        narrator = self._narrators.get(segment.connection)
        if narrator is None:
            if not (segment.number == _FIRST_WRITE and begins_mqtt(segment.data)):
                return
            narrator = self._narrators[segment.connection] = Narrator(sender)
            self._captions[segment.connection] = {}
        caption = narrator.follow(sender, segment.data)
        if sender == narrator.client and narrator.keep_alive > self.keep_alives.get(sender, 0):
            self.keep_alives[sender] = narrator.keep_alive
        if caption is not None and segment.word == segment.action:  # the word of `datagram_kind` goes first
            text = f"{caption.text} on connection {segment.connection}"
            self._captions[segment.connection][sender, segment.number] = caption._replace(text=text)

    def find_caption(self, sender: str, segment: Segment, *, has_arrived: bool = False) -> Caption | None:
        """Return what a diagram says about a segment, or None if that is not MQTT's matter."""
        captions = self._captions.get(segment.connection)
        if not captions:
            return None
        key = (sender, segment.number)
        return captions.pop(key, None) if has_arrived else captions.get(key)

    def forget(self, connection: int) -> None:
        """Drop a connection that has ended."""
        self._narrators.pop(connection, None)
        self._captions.pop(connection, None)
