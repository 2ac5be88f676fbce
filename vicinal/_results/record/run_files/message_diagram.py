"""The last messages and faults of a failed run of async agents, which the web page draws as a diagram.

``diagram.json`` holds ``format`` and ``events``. Each event is a list of the time in seconds, the kind, the
agent, the sender and a text. The kind of a message is ``delivered``, ``lost`` or, in format 2,
``pending``, and its agent is the receiver. Other events have no sender, and no agent either if they concern
the network. Format 3 adds the kinds ``failure``, and ``begins`` and ``ends`` for operations.
"""

import json
import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

from vicinal._results.record.run_files.files import write_file_atomically
from vicinal.errors import RunFailed

if TYPE_CHECKING:
    from pathlib import Path

DIAGRAM_FILE = "diagram.json"
FORMAT = 1
FORMAT_WITH_PENDING = 2  # a reader of format 1 would show a message on its way as delivered
FORMAT_WITH_CAUSE = 3
PENDING = "pending"
FAILURE = "failure"
BEGINS = "begins"
ENDS = "ends"
_FORMATS_BY_KIND = {PENDING: FORMAT_WITH_PENDING} | dict.fromkeys((FAILURE, BEGINS, ENDS), FORMAT_WITH_CAUSE)
SHOWN_EVENTS = 40

type DiagramEvent = tuple[float, str, str | None, str | None, str]


class AsyncRunFailed(RunFailed):
    """An async agent has ended its run with an error. ``events`` holds what led up to it."""

    def __init__(self, text: str, events: Sequence[DiagramEvent] = ()) -> None:
        super().__init__(text)
        self.events = events


def merge_deliveries(reports: Iterable[Mapping[str, object]]) -> list[DiagramEvent]:
    """Return the latest of the messages that agents in processes list under ``recent``, in order of time."""
    events: list[DiagramEvent] = []
    for report in reports:
        recent = report.get("recent")
        for delivery in recent if isinstance(recent, list | tuple) else ():
            match delivery:
                case [float(time), str(receiver), str(sender), str(text)]:
                    events.append((time, "delivered", receiver, sender, text))
    return sorted(events, key=lambda event: event[0])[-SHOWN_EVENTS:]


def locate_cause(events: Iterable[DiagramEvent]) -> tuple[float, str | None] | None:
    """Return the time and the agent of the first note ``failure``, if there is one."""
    return next(((time, agent) for time, kind, agent, _, _ in events if kind == FAILURE), None)


def write_diagram(directory: Path, events: Sequence[DiagramEvent], warn: Callable[[str], None]) -> None:
    """Save the events, if there are any. Only warn if that fails, because the run has a worse problem."""
    if not events:
        return
    number = max(_FORMATS_BY_KIND.get(event[1], FORMAT) for event in events)
    try:
        data = json.dumps({"format": number, "events": [(float(time), *rest) for time, *rest in events]})
        write_file_atomically(directory / DIAGRAM_FILE, data.encode())
    except OSError as error:
        warn(f"could not write {DIAGRAM_FILE}: {error}")


def read_diagram(directory: Path) -> list[DiagramEvent]:
    """Return a run's saved events, or [] if it has none. A damaged file gives one event that says so."""
    try:
        data = json.loads((directory / DIAGRAM_FILE).read_bytes())
        if data["format"] not in (FORMAT, FORMAT_WITH_PENDING, FORMAT_WITH_CAUSE):
            raise ValueError(f"format {data['format']!r:.20}; expected {FORMAT} to {FORMAT_WITH_CAUSE}")
        return [_parse_event(event) for event in data["events"]]
    except FileNotFoundError:
        return []
    except (OSError, ValueError, LookupError, TypeError) as error:
        return [(0.0, DIAGRAM_FILE, None, None, f"cannot be read: {error!s:.80}")]


def _parse_event(event: object) -> DiagramEvent:
    match event:
        case [float(time), str(kind), str() | None as agent, str() | None as sender, str(text)]:
            if math.isfinite(time):
                return time, kind, agent, sender, text
    raise ValueError(f"{event!r:.50} is not an event")
