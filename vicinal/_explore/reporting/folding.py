"""Fit many events into few rows: fold those that repeat, choose among the others, and note the gaps."""

import re
from collections import Counter
from collections.abc import Collection
from itertools import groupby
from typing import TYPE_CHECKING

from vicinal._explore.reporting.events import (
    DELIVERED,
    HELD,
    LOST,
    RELEASE,
    TraceEvent,
    annotate,
    count_events,
    describe,
    note_omission,
    to_event,
)

if TYPE_CHECKING:
    from vicinal._explore.reporting.cause import Entry
    from vicinal._explore.reporting.events import Crashes

LEADING_ROWS = 10  # before anything has gone wrong
_DISTURBED_ROWS = 12  # for lost and held messages, and as many again for late ones
_NUMBERS = re.compile(r"[\d.]+")
_WORDS = re.compile(r"[^\W\d]{2,}")

# The rows of a summary, by the number of their event. One that an earlier row counts has None.
type Rows = dict[int, TraceEvent | None]


def fold_latest(events: dict[int, TraceEvent], rows: int, named: Collection[int], trouble: int) -> Rows:
    """Fold as many of the events, which come latest first, as fit into ``rows`` rows.

    The ``named`` ones stand alone, and take none of these rows. At most ``LEADING_ROWS`` rows precede the
    event with the number ``trouble``.
    """
    if sum(number not in named for number in events) <= rows:  # folding hides the order, which may be the bug
        return dict(events)
    folded: Rows = {}
    groups: dict[object, list[int]] = {}  # each group and the groups are in reverse order of time
    stretch = 0  # events are folded only within one stretch
    questions = _find_questions(events)
    for count, (number, event) in enumerate(events.items()):
        if number == trouble - 1:
            rows = min(rows, len(groups) + LEADING_ROWS)
        is_message = event.kind in (DELIVERED, LOST, HELD)
        if not is_message or count == 1 or number in named:  # the last event stands alone too
            stretch += 1
        if number in named or (_is_release(event) and _is_release(events.get(number + 1))):
            folded[number] = event
            continue
        text = _NUMBERS.sub("", event.text) if event.kind in (LOST, HELD) else event.text
        key = (stretch, event.kind, event.agent, event.sender, text, questions.get(number))
        if key not in groups and len(groups) == rows:
            break
        groups.setdefault(key, []).append(number)
    for numbers in groups.values():
        folded.update(dict.fromkeys(numbers))
        folded[numbers[-1]] = _fold([events[number] for number in numbers])
    return folded


def _find_questions(latest_first: dict[int, TraceEvent]) -> dict[int, str | None]:
    """Return the text that the opposite link last brought before each delivered message, by number.

    The message may answer that text, and equal answers to different questions must not share a row.
    """
    latest_texts: dict[object, str] = {}  # by link
    questions = {}
    for number, event in reversed(latest_first.items()):
        if event.kind == DELIVERED:
            latest_texts[event.sender, event.agent] = event.text
            questions[number] = latest_texts.get((event.agent, event.sender))
    return questions


def _fold(latest_first: list[TraceEvent]) -> TraceEvent:
    """Return the first of some equal or similar events, with their count."""
    first = latest_first[-1]
    if len(latest_first) == 1:
        return first
    until = f"until {latest_first[0].time:.3f}"
    if all(event.text == first.text for event in latest_first):
        return annotate(first, f"{len(latest_first)} times {until}")
    return annotate(first, f"and {len(latest_first) - 1} similar {until}")


def select_disturbed(entries: dict[int, Entry], crashes: Crashes) -> dict[int, TraceEvent]:
    """Return the disturbed messages that are most likely to matter, by number.

    One run cannot tell which of them caused its failure. So if there are many, this prefers the longest
    delays, and the losses of rare kinds of message to those of heartbeats.
    """
    late = {number: entry for number, entry in entries.items() if entry[1] == DELIVERED}
    missing = {number: entry for number, entry in entries.items() if entry[1] != DELIVERED}
    words = {number: frozenset(_WORDS.findall(describe(entry[4]))) for number, entry in entries.items()}
    frequency = Counter(words[number] for number in missing)

    selected = {}
    longest_first = sorted(late, key=lambda number: -_seconds_on_link(late[number]))
    rarest_first = sorted(missing, key=lambda number: frequency[words[number]])
    for ranking in (longest_first, rarest_first):
        similar: dict[object, list[int]] = {}
        for number in ranking:
            _, kind, receiver, sender, _, _ = entries[number]
            key = (kind, sender, receiver, words[number]) if len(ranking) > _DISTURBED_ROWS else number
            similar.setdefault(key, []).append(number)
        for first, *others in list(similar.values())[:_DISTURBED_ROWS]:
            event = to_event(entries[first], crashes)
            selected[first] = annotate(event, f"and {len(others)} similar") if others else event
    return selected


def _seconds_on_link(entry: Entry) -> float:
    time, *_, sent = entry
    return 0.0 if sent is None else time - sent


def widen(shown: Collection[int], available: set[int], rows: int) -> set[int]:
    """Return at most ``rows`` of the available numbers: equally many on each side of those that are shown."""
    added: set[int] = set()
    edge = set(shown)
    while edge:
        edge = {number + side for number in edge for side in (-1, 1)} & available
        edge = edge.difference(shown, added)
        if len(added) + len(edge) > rows:
            break
        added |= edge
    return added


def merge(rows: Rows, notes: list[tuple[int, TraceEvent]]) -> list[TraceEvent]:
    """Return the rows in order, with each note before the event of its number, and a note for each gap."""
    items: list[tuple[int, int, TraceEvent | None]] = [(number, number, note) for number, note in notes]
    items += [(number, number + 1, row) for number, row in rows.items()]
    events = []
    expected = 0
    for number, following, event in sorted(items, key=lambda item: item[:2]):
        if event is not None:
            if omitted := number - expected:
                events.append(note_omission(event.time, count_events(omitted, "earlier")))
            events.append(event)
        expected = following
    return events


def _is_release(event: TraceEvent | None) -> bool:
    return event is not None and event.kind == RELEASE


def join_releases(events: list[TraceEvent]) -> list[TraceEvent]:
    """Give consecutive releases one row, with the number of all their messages."""
    joined = []
    for are_releases, group in groupby(events, _is_release):
        same = list(group)
        if are_releases and len(same) > 1:
            count = sum(int(event.text.split()[1]) for event in same)  # each reads "of N held"
            same = [same[0]._replace(text=f"of {count} held ({len(same)} holds end by {same[-1].time:.3f})")]
        joined += same
    return joined
