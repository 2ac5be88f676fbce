"""The history of a simulation: a running hash of all events, and a bounded number of the events."""

import copy
import hashlib
from collections import deque
from collections.abc import Collection, Sequence
from itertools import islice
from typing import TYPE_CHECKING, Any

from vicinal._explore.interception.segments import SEGMENT
from vicinal._explore.interception.short_reads import SHORT_READ
from vicinal._explore.interception.udp import DATAGRAM_KINDS
from vicinal._explore.mqtt.narration import Weight
from vicinal._explore.reporting.cause import Cause, Entry, Moment, select_operation_events
from vicinal._explore.reporting.events import (
    DELIVERED,
    LOST,
    RELEASE,
    UNUSED,
    LargeMessage,
    TraceEvent,
    abridge,
    count_events,
    describe,
    describe_cause,
    is_late,
    note_omission,
    to_event,
)
from vicinal._explore.reporting.folding import (
    LEADING_ROWS,
    Rows,
    fold_latest,
    join_releases,
    merge,
    select_disturbed,
    widen,
)
from vicinal._explore.reporting.overtaking import Passage, list_arrivals, list_events_backwards
from vicinal._results.record.run_files.message_diagram import BEGINS, ENDS, PENDING
from vicinal.broker import codec

if TYPE_CHECKING:
    from vicinal._explore.mqtt.narration import Caption

KEPT_EVENTS = 1000  # at the start of the run, and again at its end
_KEPT_WITH_OPERATIONS = 100_000  # at the end of a run with a history, since its report may name any operation
_KEPT_PAYLOAD_BYTES = 16 << 10  # a larger message becomes a `LargeMessage`
_KEPT_LARGE_BYTES = 16 << 20  # the latest of those keep their content
# A message is *old* once KEPT_EVENTS events have followed it. Describing it takes time, so a run abridges the
# large ones among those only after it has kept this many bytes of them.
_KEPT_OLD_BYTES = 4 << 20
_SMALL_PAYLOAD_BYTES = 256  # an abridged message is about as long
_SHOWN_FAULTS = 60
_EVENTS_BEFORE_FAULT = 2  # these usually show the step that the fault was aimed at
# A message is *disturbed* if it is lost, late or held. The first KEPT_EVENTS of those are kept, and then this
# many more after each fault.
_KEPT_DISTURBED_AFTER_FAULT = 100
_PENDING_ROWS = 12
_SESSION_ROWS = 24  # the latest packets of MQTT that begin or end a session or a subscription
_BEFORE_START = -1  # the number before that of the first event


class _Outline:
    """The events of a run without the bytes that sockets carry, which encryption changes in each run.

    Attributes:
        first: the hash of each of the first events, and that event.
    """

    def __init__(self) -> None:
        self.hash = hashlib.sha256()
        self.first: list[tuple[bytes, Entry]] = []

    def add(self, entry: Entry, data: bytes | str) -> None:
        time, kind, agent, sender, *_ = entry
        if kind == SHORT_READ:
            return  # it counts bytes
        packed = codec.pack((time, kind, agent, sender, _omit_socket_bytes(data)))
        self.hash.update(packed)
        if len(self.first) < KEPT_EVENTS:
            self.first.append((hashlib.sha256(packed).digest(), entry))


class _KeptEvents:
    """The events of a run that a summary may need. It keeps a limited part of their number, ``length``.

    Attributes:
        moments: the stamp of each call and return of an operation -> its place among the events.
        crashes: agent -> the times at which it has crashed.
    """

    def __init__(self) -> None:
        self.length = 0
        self.first: list[Entry] = []
        self.last: deque[Entry] = deque(maxlen=KEPT_EVENTS)
        self.moments: dict[float, Moment] = {}
        self.crashes: dict[str | None, list[float]] = {}
        self._faults: dict[int, Entry] = {}  # the first faults and the events just before them, by number
        self._fault_count = 0
        self._disturbed: dict[int, Entry] = {}  # by number
        self._room_for_disturbed = KEPT_EVENTS
        self._old_bytes = 0
        self._sessions: deque[tuple[int, Entry]] = deque(maxlen=_SESSION_ROWS)  # with their numbers

    def copy(self) -> _KeptEvents:
        """Return an independent object with the same events."""
        twin = _KeptEvents()
        vars(twin).update({name: copy.copy(value) for name, value in vars(self).items()})
        return twin

    def add(self, entry: Entry, concerns_session: bool = False) -> None:
        """Append an event."""
        time, kind, agent, sender, _, sent = entry
        self.last.append(entry)
        if len(self.last) > KEPT_EVENTS:
            self._abridge_old_message()
        if self.length < KEPT_EVENTS:
            self.first.append(entry)
        if sender is None:
            if kind not in ("return", "flood"):
                self._keep_fault(kind)
            if kind in ("crash", "amnesia"):
                self.crashes.setdefault(agent, []).append(time)
        elif self._room_for_disturbed and (kind != DELIVERED or is_late(time, sent)):
            self._disturbed[self.length] = entry
            self._room_for_disturbed -= 1
        if concerns_session:
            self._sessions.append((self.length, entry))
        self.length += 1

    def mark(self, stamp: float, time: float) -> None:
        """Note that an operation begins or ends after the events so far."""
        if not self.moments:
            self.last = deque(self.last, maxlen=_KEPT_WITH_OPERATIONS)
        self.moments[stamp] = Moment(time, self.length)

    def _abridge_old_message(self) -> None:
        """Limit the memory of the event that has just become old."""
        entry = self.last[-1 - KEPT_EVENTS]
        if (size := len(entry[4])) > _SMALL_PAYLOAD_BYTES:
            self._old_bytes += size
            if self._old_bytes > _KEPT_OLD_BYTES:
                self.last[-1 - KEPT_EVENTS] = abridge(entry)

    def _keep_fault(self, kind: str) -> None:
        """Keep the latest event, which is a fault, with the events just before it."""
        if self._fault_count >= _SHOWN_FAULTS:
            return
        shares_row = kind == RELEASE and len(self.last) > 1 and self.last[-2][1] == RELEASE
        if kind != "drift" and not shares_row:  # every agent has a drift
            self._fault_count += 1
        self._room_for_disturbed = max(self._room_for_disturbed, _KEPT_DISTURBED_AFTER_FAULT)
        count = 1 if kind in ("restart", RELEASE) else min(1 + _EVENTS_BEFORE_FAULT, len(self.last))
        for back in range(count):
            self._faults[self.length - back] = self.last[-1 - back]

    def is_trouble(self, number: int) -> bool:
        """Return whether a message is disturbed or just precedes a fault. Diagrams show old ones too."""
        return number in self._disturbed or number in self._faults

    def list_entries(self) -> dict[int, Entry]:
        """Return all entries that are kept, by number and in order."""
        last = dict(enumerate(self.last, self.length - len(self.last)))
        entries = dict(enumerate(self.first)) | self._faults | self._disturbed | dict(self._sessions) | last
        return dict(sorted(entries.items()))

    def find_end(self, cause: Cause | None) -> int:
        """Return the number of events up to a cause, as far as they are kept."""
        if cause is None:
            return self.length
        if cause.operations:
            return self.moments[cause.time].position
        return 1 + max((n for n, entry in self.list_entries().items() if entry[0] <= cause.time), default=-1)

    def summarise(self, rows: int, cause: Cause | None, in_flight: Sequence[Passage]) -> list[TraceEvent]:
        """Return the events up to a cause that are likely to explain it, and a note for each gap.

        These are the faults with the events just before them, the lost, late and held messages, the changes
        of MQTT's sessions, the events of the cause's operations, and the latest ``rows`` different events.
        Up to ``rows`` more surround the earlier ones and begin the run, but not before the first operation.
        Unless all of the latest fit, a message that repeats between two faults stands once, with a count,
        and few rows precede the first fault, disturbed message or operation.
        """
        end = self.find_end(cause)
        entries = {number: entry for number, entry in self.list_entries().items() if number < end}
        named = set() if cause is None else select_operation_events(cause, entries, self.moments)
        start = end
        while start - 1 in entries and end - start < KEPT_EVENTS:
            start -= 1
        events = list_events_backwards([entries[n] for n in range(start, end)], in_flight, self.crashes)
        numbered = dict(zip(reversed(range(start, end)), events, strict=True))
        trouble = self._find_first_trouble(named, end)
        latest = fold_latest(numbered, rows, named, trouble)

        earlier = entries.keys() - latest.keys()
        marked = earlier & (named | self._faults.keys() | dict(self._sessions).keys())
        disturbed = {n: entries[n] for n in sorted(earlier & self._disturbed.keys() - marked)}
        shown: Rows = {number: to_event(entries[number], self.crashes) for number in marked}
        shown.update(select_disturbed(disturbed, self.crashes))
        earliest = min(named, default=trouble - LEADING_ROWS)
        context = widen({_BEFORE_START, *shown}, {n for n in earlier if n >= earliest}, rows)
        shown.update({number: to_event(entries[number], self.crashes) for number in context})
        notes = [] if cause is None else self._list_notes(cause, end)
        return join_releases(merge(shown | latest, notes))

    def _find_first_trouble(self, named: Collection[int], end: int) -> int:
        """Return the number of the first fault, ``named`` event or disturbed message before ``end``.

        Without a fault or a named event it is 0, because a loss may only mean that its receiver has returned.
        """
        faults = [n for n, (_, _, _, sender, _, _) in self._faults.items() if n < end and sender is None]
        return min([*faults, *named, *self._disturbed]) if faults or named else 0

    def _list_notes(self, cause: Cause, end: int) -> list[tuple[int, TraceEvent]]:
        """Return the notes on a cause and its operations in order, each with the number of the next event."""
        by_stamp = {}
        for span in cause.operations:
            by_stamp[span.begins] = (BEGINS, span.agent, span.call)
            if span.result is not None and span.ends < cause.time:
                by_stamp[span.ends] = (ENDS, span.agent, f"{span.call} with {span.result}")
        notes = []
        for stamp, (kind, agent, text) in sorted(by_stamp.items()):
            time, position = self.moments[stamp]
            notes.append((position, TraceEvent(time, kind, agent, None, describe(text))))
        return [*notes, (end, describe_cause(cause))]


class Trace:
    """The events of one run.

    Args:
        with_outline: whether comparisons ignore the bytes that sockets carry. This decodes every message.
    Attributes:
        in_flight: the messages that have yet to arrive, so that the events can show what has overtaken them.
    """

    def __init__(self, *, with_outline: bool = False) -> None:
        self._outline = _Outline() if with_outline else None
        self._hash = hashlib.sha256()
        self._events = _KeptEvents()
        self._large: deque[tuple[int, LargeMessage]] = deque()  # the latest, with their numbers
        self._large_bytes = 0
        self.in_flight: Sequence[Passage] = ()
        self._without_pings: _KeptEvents | None = None  # from the first ping on

    @property
    def length(self) -> int:
        """The number of events so far."""
        return self._events.length

    def add(
        self,
        time: float,
        kind: str,
        agent: str | None,
        sender: str | None,
        data: bytes | str,
        sent: float | None = None,
        remark: str = "",
        caption: Caption | None = None,
        is_unused: bool = False,
    ) -> None:
        """Append an event. ``data`` is an encoded message, or the text of another event.

        A ``caption`` is shown in its place, and a ``remark`` after it. A lost message ``is_unused`` if its
        receiver has returned. None of the three changes the digest.
        """
        self._hash.update(codec.pack((time, kind, agent, sender, data)))
        kept = data if caption is None else caption.text
        if remark:
            kept = f"{describe(kept)} ({remark})"
        elif len(kept) > _KEPT_PAYLOAD_BYTES:
            kept = self._keep_large(kept) if isinstance(kept, bytes) else describe(kept)
        entry = (time, kind, agent, sender, kept, sent)
        if self._outline is not None:
            self._outline.add(entry, data)
        if is_unused:
            entry = (time, UNUSED, agent, sender, kept, sent)
        if caption is None and self._without_pings is None:
            self._events.add(entry)
        else:
            self._add_weighed(entry, Weight.ORDINARY if caption is None else caption.weight)

    def _keep_large(self, payload: bytes) -> LargeMessage:
        """Make room for the next event's message, and return what its entry holds."""
        while self._large and self._large_bytes + len(payload) > _KEPT_LARGE_BYTES:
            number, oldest = self._large.popleft()
            self._large_bytes -= oldest.size
            oldest.content = oldest.describe() if self._events.is_trouble(number) else None
        message = LargeMessage.from_payload(payload)
        self._large.append((self.length, message))
        self._large_bytes += message.size
        return message

    def _add_weighed(self, entry: Entry, weight: Weight) -> None:
        time, kind, *_, sent = entry
        concerns_session = weight == Weight.SESSION
        # A ping that is lost, late or held is the effect of a fault, and may be why a connection ends.
        if weight == Weight.PING and kind == DELIVERED and not is_late(time, sent):
            if self._without_pings is None:
                self._without_pings = self._events.copy()
        elif self._without_pings is not None:
            self._without_pings.add(entry, concerns_session)
        self._events.add(entry, concerns_session)

    def mark(self, stamp: float, time: float) -> None:
        """Note that an operation begins or ends now. ``stamp`` is its ``called`` or ``returned``."""
        self._events.mark(stamp, time)
        if self._without_pings is not None:
            self._without_pings.mark(stamp, time)

    def add_to_digest(self, text: str) -> None:
        """Make the digest depend on a text that is no event, such as a final state."""
        self._hash.update(codec.pack(text))
        if self._outline is not None:
            self._outline.hash.update(codec.pack(text))

    def digest(self) -> str:
        """Return a hash of everything that has been added."""
        return self._hash.hexdigest()[:16]

    def outline_digest(self) -> str:
        """Return the hash by which runs are compared. Without an outline, it is ``digest``."""
        return self.digest() if self._outline is None else self._outline.hash.hexdigest()[:16]

    def last_events(self, count: int) -> list[TraceEvent]:
        """Return the latest ``count`` events, but at most ``KEPT_EVENTS``, oldest first."""
        last = list(self._events.last)[-KEPT_EVENTS:]
        latest_first = list_events_backwards(last, self.in_flight, self._events.crashes)
        return list(islice(latest_first, max(0, count)))[::-1]

    def has_stamps(self, cause: Cause) -> bool:
        """Return whether the operations of a cause are this run's own. A condition may have made others."""
        stamps = {cause.time, *(span.begins for span in cause.operations)}
        stamps.update(span.ends for span in cause.operations if span.ends < cause.time)
        return stamps <= self._events.moments.keys()

    def summarise(self, rows: int, now: float, cause: Cause | None = None) -> list[TraceEvent]:
        """Return the events that are likely to explain a failure. If not all fit, pings are omitted first.

        They end at the ``cause``, or else ``now``, with the messages that are on their way at that time.
        """
        time = now if cause is None else cause.time
        end = self._events.find_end(cause)
        entries = self._events.list_entries()
        later_entries = {number: entry for number, entry in entries.items() if number >= end}
        later = list_arrivals(later_entries, (DELIVERED, LOST, UNUSED))
        in_flight = [message for message in (*later.values(), *self.in_flight) if message.sent <= time]

        events = self._events.summarise(rows, cause, in_flight)
        is_crowded = len(events) > rows or any(event.kind == "omitted" for event in events)
        if self._without_pings is not None and is_crowded:
            pings = end - self._without_pings.find_end(cause)
            heading = note_omission(0.0, f"{pings:,} pings and their answers, throughout")
            events = [heading, *self._without_pings.summarise(rows, cause, in_flight)]
        events += self._list_pending(in_flight, time)
        if end < self.length:
            text = f"{count_events(self.length - end, 'later')}, until {now:.3f}"
            if end not in entries and cause is not None and not cause.operations:
                text += ", some of which may precede the failure"
            events.append(note_omission(time, text))
        return events

    @staticmethod
    def _list_pending(in_flight: Sequence[Passage], now: float) -> list[TraceEvent]:
        """Return an event at ``now`` for each of the oldest messages that are still on their way.

        Segments of TCP are left out, because most are acknowledgements or repetitions.
        """
        messages = [x for x in dict.fromkeys(in_flight) if codec.decode_checked(x.payload).kind != SEGMENT]
        messages.sort(key=lambda message: message.sent)
        events = [
            TraceEvent(
                now, PENDING, receiver, sender, f"{describe(data)} (still on its way, sent at {sent:.3f})"
            )
            for sender, receiver, data, sent in messages[:_PENDING_ROWS]
        ]
        if omitted := len(messages) - len(events):
            events.append(note_omission(now, f"{omitted:,} later messages on their way"))
        return events

    def first_difference(self, other: Trace) -> tuple[TraceEvent, TraceEvent] | None:
        """Return the first pair of events in which two runs differ, if it is among those that are kept."""
        if self._outline is not None and other._outline is not None:
            rows = zip(self._outline.first, other._outline.first, strict=False)
            pairs = ((a, b) for (hash_a, a), (hash_b, b) in rows if hash_a != hash_b)
        else:
            pairs = ((a, b) for a, b in zip(self._events.first, other._events.first, strict=False) if a != b)
        return next(((to_event(a, {}), to_event(b, {})) for a, b in pairs), None)


def _omit_socket_bytes(data: bytes | str) -> object:
    if isinstance(data, str):
        return data
    message = codec.decode_checked(data)
    if message.kind not in (SEGMENT, *DATAGRAM_KINDS):
        return data
    body: Any = message.body
    word, source, target, _, *details = body
    return (message.kind, word, source, target, *details)
