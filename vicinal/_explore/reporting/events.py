"""The events of a diagram, and their texts."""

import zlib
from collections.abc import Mapping
from typing import TYPE_CHECKING, NamedTuple, Self

from vicinal._explore.interception.segments import SEGMENT, read_segment
from vicinal._explore.interception.udp import DATAGRAM_KINDS, describe_datagram
from vicinal._results.record.run_files.message_diagram import FAILURE
from vicinal.broker import codec
from vicinal.node._async.port import describe_body

if TYPE_CHECKING:
    from vicinal._explore.reporting.cause import Cause, Entry

DELIVERED = "delivered"
LOST = "lost"
UNUSED = "unused"  # the kind of a kept entry whose message is lost only because its receiver has returned
HELD = "hold"
RELEASE = "release"
_DESCRIPTION_CHARS = 160
_NOTE_CHARS = 200
_ABRIDGED = "abridged"  # the kind of a message whose body is the description of its former one
_LATE_SECONDS = 0.025  # longer than any delay without faults

type Crashes = Mapping[str | None, list[float]]  # agent -> the times at which it has crashed


class TraceEvent(NamedTuple):
    """A message, a fault, or another event of a run.

    Attributes:
        time: virtual seconds.
        kind: ``delivered``, ``lost``, ``pending``, the kind of a fault, ``restart``, ``heal``, ``release``,
            ``flood`` or ``return``. A summary adds ``omitted``, ``failure``, ``begins`` and ``ends``.
        agent: the receiver or the affected agent, or None if the event concerns the network.
        sender: the sender of a message, and None for other events.
        text: the start of a message's body, or the details of another event.
    """

    time: float
    kind: str
    agent: str | None
    sender: str | None
    text: str


class LargeMessage(str):
    """A message that is too large to keep for a whole run. As a text, it is its size and its checksum.

    Describing it takes several times as long as delivering it, so that waits until a diagram needs it.

    Attributes:
        content: what a diagram shows: the encoded message, later its description, or None once it is dropped.
    """

    content: bytes | str | None
    size: int

    @classmethod
    def from_payload(cls, payload: bytes) -> Self:
        """Return the entry for an encoded message."""
        message = cls(f"{len(payload):,} bytes with the checksum {zlib.crc32(payload):08x}")
        message.content = payload
        message.size = len(payload)
        return message

    def describe(self) -> str:
        """Return the text of its row, and keep only that."""
        self.content = describe(self.content or str(self))
        return self.content


def describe_cause(cause: Cause) -> TraceEvent:
    """Return the note that stands over the agent that has failed."""
    return TraceEvent(cause.time, FAILURE, cause.agent, None, describe(cause.text.partition("\n")[0]))


def is_late(time: float, sent: float | None) -> bool:
    return sent is not None and time - sent > _LATE_SECONDS


def to_event(entry: Entry, crashes: Crashes) -> TraceEvent:
    time, kind, agent, sender, data, sent = entry
    if kind == HELD:  # it has not arrived yet, so it is a note beside its sender
        return TraceEvent(time, kind, sender, None, f"{describe(data)} to {agent}")
    if kind == UNUSED:
        event = to_event((time, LOST, agent, sender, data, sent), crashes)
        return annotate(event, "unused: its receiver had returned")
    event = TraceEvent(time, kind, agent, sender, describe(data))
    if sent is not None and any(sent < crash <= time for crash in crashes.get(sender, ())):
        return annotate(event, f"sent at {sent:.3f}, before the crash")
    has_crashed_at_once = sent in crashes.get(sender, ())
    return annotate(event, f"sent at {sent:.3f}") if has_crashed_at_once or is_late(time, sent) else event


def count_events(count: int, which: str) -> str:
    return f"{count:,} {which} {'event' if count == 1 else 'events'}"


def note_omission(time: float, text: str) -> TraceEvent:
    return TraceEvent(time, "omitted", None, None, text)


def annotate(event: TraceEvent, remark: str) -> TraceEvent:
    return event._replace(text=f"{event.text} ({remark})")


def describe(data: bytes | str) -> str:
    if isinstance(data, LargeMessage):
        return data.describe()
    if isinstance(data, str):
        return shorten(data, _NOTE_CHARS)
    message = codec.decode_checked(data)
    if (segment := read_segment(message)) is not None:
        text = segment.describe()
    elif message.kind == _ABRIDGED:
        text = str(message.body)
    elif message.kind in DATAGRAM_KINDS:
        text = describe_datagram(message.body)
    else:
        try:
            text = describe_body(message)
        except Exception as error:  # as for an integer of 5,000 digits; that is no fault of the agents
            text = f"{len(data):,} bytes, whose repr raises {type(error).__name__}"
    return shorten(text, _DESCRIPTION_CHARS)


def abridge(entry: Entry) -> Entry:
    """Return an entry that gives the same row, but holds only the description of its message.

    A message keeps its header, by which a diagram tells whether it was overtaken or still on its way.
    """
    time, kind, agent, sender, data, sent = entry
    if isinstance(data, str) or (message := codec.decode_checked(data)).kind == SEGMENT:
        return time, kind, agent, sender, describe(data), sent
    header = (message.run, message.src, message.incarnation, message.since, message.epoch, message.round)
    return time, kind, agent, sender, codec.pack((*header, _ABRIDGED, describe(data), None)), sent


def shorten(text: str, width: int) -> str:
    """Cut a text to ``width`` characters, and mark the cut."""
    return text if len(text) <= width else text[: width - 3] + "..."
