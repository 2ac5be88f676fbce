"""The event log of a run: injected faults, and the absences of agents and of the broker.

``events.jsonl`` is created in the run directory on the first event. Each line is a JSON object:

    {"time", "kind", "text", "agents", "lasts"}

``time`` is in Unix seconds on the runner's clock. ``kind`` is a fault kind (``crash``, ``pause``, ...), or
one of ``stopped``, ``down``, ``silent`` and ``back``. ``lasts`` is a duration in seconds, or null. A fault on
links also has its ``links`` or ``groups``, as in the scenario. A silence is noticed only after some seconds,
so the lines are not sorted by time. A scenario's fault has the ``second`` of the run for which it was set.
"""

import json
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from vicinal._results.record.run_files.timeline import read_virtual_start

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.topologies.faults import AnyEvent

EVENTS_FILE = "events.jsonl"
# The maximum number of events written or read. It is enough for 1,000 agent processes that restart 20 times
# each.
MAX_EVENTS = 50_000


class RunEventLog:
    """Writer of a run's log of faults and restarts. Each event is written immediately, so that the web page
    can show it during the run.

    Args:
        directory: the run directory.
        warn: called once if the log cannot be written. The run then continues without it.
    """

    def __init__(self, directory: Path, warn: Callable[[str], None]) -> None:
        self._path = directory / EVENTS_FILE
        self._warn = warn
        self._events_left = MAX_EVENTS

    def log_event(
        self,
        kind: str,
        text: str,
        agents: Sequence[str] = (),
        lasts: float | None = None,
        at: float | None = None,
        **details: object,
    ) -> None:
        """Append one event to the log. ``at`` is its Unix time, by default now."""
        self._note_event(kind, agents)
        if not self._events_left:
            return
        self._events_left -= 1
        at = time.time() if at is None else at
        event = {"time": at, "kind": kind, "text": text, "agents": list(agents), "lasts": lasts, **details}
        try:
            with self._path.open("a", encoding="utf-8") as file:
                file.write(json.dumps(event) + "\n")
        except OSError as error:
            self._events_left = 0
            self._warn(f"cannot write the event log: {self._path}: {error.strerror or error}")

    def _note_event(self, kind: str, agents: Sequence[str]) -> None:
        """Let a subclass follow each event, also one that no longer fits into the file."""

    def log_virtual_fault(self, event: AnyEvent) -> None:
        """Log a fault injected in virtual time, on the record's clock. Without one, it lasts for 0 s."""
        start = read_virtual_start(self._path.parent)
        self._log_fault(event, f", at {event.at:g} virtual s", None if start is None else start + event.at)

    def log_fault(self, event: AnyEvent, at: float | None = None) -> None:
        """Log an injected fault. ``at`` is its Unix time, by default now."""
        self._log_fault(event, at=at)

    def _log_fault(self, event: AnyEvent, virtual_suffix: str = "", at: float | None = None) -> None:
        data = event.model_dump(mode="json")
        agents: list[str] = data.get("agents") or []
        lasts = data.get("lasts", data.get("down"))
        for_ever, lasts = lasts == "forever", None if lasts == "forever" else lasts
        if links := data.get("links"):
            targets = ", ".join(f"{i} to {j}" for i, j in links[:3]) + (" ..." if len(links) > 3 else "")
        else:
            groups = data.get("groups") or []
            targets = " | ".join(map(summarise_agents, groups)) if groups else summarise_agents(agents)
        text = " ".join(word for word in (event.kind, targets) if word)
        duration_text = " permanently" if for_ever else f" for {lasts:g} s" if lasts is not None else ""
        if virtual_suffix and at is None and lasts is not None:
            lasts = 0.0
        details: dict[str, object] = {key: data[key] for key in ("links", "groups") if key in data}
        details["second"] = event.at
        self.log_event(event.kind, text + duration_text + virtual_suffix, agents, lasts, at, **details)


def summarise_agents(agents: Sequence[str]) -> str:
    """Return the first few of these agents' ids, for the text of an event."""
    return ", ".join(agents[:4]) + (" ..." if len(agents) > 4 else "")


def read_events(directory: Path) -> list[dict[str, Any]]:
    """Return a run's events in order, skipping incomplete or malformed lines."""
    try:
        lines = (directory / EVENTS_FILE).read_text("utf-8", "replace").splitlines()
    except FileNotFoundError:
        return []
    events = []
    for line in lines[:MAX_EVENTS]:
        try:
            event = json.loads(line)
        except ValueError:
            continue  # the line is still being written, or the writer was killed
        match event:
            case {"time": int() | float(), "kind": str(), "text": str(), "agents": list(), "lasts": _}:
                events.append(event)
    return events


def list_links(event: Mapping[str, Any], edges: Iterable[tuple[str, str]]) -> list[list[str]]:
    """Return the [sender, receiver] of each link that an event affects.

    ``edges`` are those of the scenario's graph, each from a receiver to its sender.
    """
    if "groups" not in event:
        return list(event.get("links", ()))
    group_of = {agent: k for k, group in enumerate(event["groups"]) for agent in group}
    return [[j, i] for i, j in edges if group_of.get(i) != group_of.get(j)]
