"""Find the messages that arrive out of order. That is done only for a diagram, and so costs a run nothing."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from vicinal._explore.interception.segments import SEGMENT
from vicinal._explore.reporting.events import DELIVERED, annotate, describe, is_late, to_event
from vicinal.broker import codec

if TYPE_CHECKING:
    from vicinal._explore.reporting.cause import Entry
    from vicinal._explore.reporting.events import Crashes, TraceEvent


class Passage(NamedTuple):
    """A message on a link, with the time at which it was ``sent``."""

    sender: str | None
    receiver: str | None
    payload: bytes
    sent: float


def list_arrivals(entries: Mapping[int, Entry], kinds: Collection[str] = (DELIVERED,)) -> dict[int, Passage]:
    """Return the messages of these kinds that have crossed their link, by number.

    Such a message is lost if its receiver is down or has returned.
    """
    return {
        number: Passage(sender, receiver, data, sent)
        for number, (_, kind, receiver, sender, data, sent) in entries.items()
        if kind in kinds and isinstance(data, bytes) and sent is not None
    }


def list_events_backwards(
    entries: list[Entry], in_flight: Sequence[Passage], crashes: Crashes
) -> Iterator[TraceEvent]:
    """Yield the events of consecutive entries, latest first, and mark the messages that are out of order."""
    arrivals = list_arrivals(dict(enumerate(entries)))
    arrivals.update(enumerate(in_flight, len(entries)))
    overtakers = dict(find_overtaken(arrivals))
    # A message that has not arrived has no arrow, so the one that overtook it gets the mark.
    left_behind = {ahead: behind for behind, ahead in overtakers.items() if behind >= len(entries)}
    for index in reversed(range(len(entries))):
        event = to_event(entries[index], crashes)
        other = left_behind.get(index, overtakers.get(index))
        if other is None or describe(arrivals[other].payload) == describe(arrivals[index].payload):
            yield event
        elif index in left_behind:
            yield annotate(event, f"has overtaken {describe(arrivals[other].payload)}")
        elif is_late(event.time, arrivals[index].sent):
            yield event  # it already says when it was sent
        else:
            yield annotate(event, "overtaken")


def find_overtaken(arrivals: Mapping[int, Passage]) -> Iterator[tuple[int, int]]:
    """Yield the key of each overtaken message, with that of the newest one that arrived before it.

    A duplicate does not count, and nor does a segment of TCP, which the receiver reads in order.
    """
    newest: dict[object, int] = {}  # by link
    seen: set[Passage] = set()
    for key, passage in arrivals.items():
        if passage in seen:
            continue
        seen.add(passage)
        link = (passage.sender, passage.receiver)
        if link not in newest or not _was_sent_before(passage, arrivals[newest[link]]):
            newest[link] = key
        elif codec.decode_checked(passage.payload).kind != SEGMENT:
            yield key, newest[link]


def _was_sent_before(one: Passage, other: Passage) -> bool:
    if one.sent != other.sent:
        return one.sent < other.sent
    # An async agent numbers its messages in the field `round`.
    return codec.decode_checked(one.payload).round < codec.decode_checked(other.payload).round
