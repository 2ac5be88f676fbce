"""Write ``trace.jsonl``, and check its lines.

The file begins with ``{"format": 1}``, or 2 with ``links``, and a judged run ends it with ``{"end": true}``.
The other lines are ``[agent, epoch, round or seconds, what, ...]``. They are unsorted, and may repeat after a
restart. ``what`` decides the further fields:

- ``send``: the receivers, kind, body and message number. In rounds, ``""`` for a broadcast or ``"direct"``
  replaces the number, and the Unix time or null follows. With ``links``, that text may end in ``:lost`` or
  ``:DELAY``.
- ``arrive``, ``held``, ``copied`` (only a duplicate is held) and ``lost``: the sender and the number, and
  for ``lost`` the known cause.
- ``round``, only with ``links``: the agent's kind in this round.
- ``state``: the names and texts of the whole state. After a ``Say`` without ``record``, the entry
  ``(recorded in round)`` dates the values.
- ``start``: the Unix time, or null in a simulation.
- ``fault``: the kind, a text, and a map with ``lasts`` and ``links``. The kind ``return`` adds ``value``.
  The agent may be null.
- ``cut``: none. The agent's process has used its share of ``record.trace``, which is divided among the
  processes in proportion to their agents' links. The page and the tables end at the first ``cut``.

If the agent ``a`` broadcasts the number 7 to ``b`` in round 0 of a run in lockstep, the line is
``["a",0,0,"send",["b"],"","7","",null]``. The first ``""`` is the message's kind, and the second marks a
broadcast. If ``links`` delays the message by 2 rounds, the second becomes ``":2"``.
"""

import json
import os
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from vicinal._base.notice import Notice
from vicinal._base.spelling import choose_spelling

if TYPE_CHECKING:
    from pathlib import Path

TRACE_FILE = "trace.jsonl"
FORMAT = 1
FORMAT_WITH_LINKS = 2  # a reader of format 1 would show lost messages as delivered
_LATEST_TIME = 2**53

Event = list[Any]  # [agent, epoch, round or seconds, what, ...]


def append_trace(directory: Path, lines: Sequence[str]) -> None:
    """Add lines to a run's trace.

    Raises:
        OSError: if the file cannot be written.
    """
    if not lines:
        return
    with (directory / TRACE_FILE).open("a+b") as file:
        if file.tell():
            file.seek(-1, os.SEEK_END)
            start = "" if file.read() == b"\n" else "\n"  # a killed recorder may have left half a line
        else:
            start = json.dumps({"format": _choose_format(lines[0])}) + "\n"
        file.write((start + "\n".join(lines) + "\n").encode("ascii"))


def _choose_format(first_line: str) -> int:
    """Return a trace's format. With ``links``, and only then, each agent begins with a line ``round``."""
    event = parse_line(first_line)
    return FORMAT_WITH_LINKS if isinstance(event, list) and event[3] == "round" else FORMAT


def finish_trace(directory: Path, *, is_timed: bool) -> Notice | None:
    """Mark the end of a run's trace, so that readers notice a cut-off file. Return any notice about it."""
    path = directory / TRACE_FILE
    try:
        append_trace(directory, [json.dumps({"end": True})])
        with path.open(encoding="ascii", errors="replace") as file:
            last_lines = [parse_line(line) for line in file if line.endswith('"cut"]\n')]
    except OSError as error:
        return Notice("cut-trace", f"the trace may lack its end: {path}: {error.strerror}")
    cuts = [event for event in last_lines if isinstance(event, list)]
    first = min(cuts, key=lambda event: event[1:3], default=None)
    return describe_cut(first[2], first[0], is_timed=is_timed) if first else None


def describe_cut(at: float, agent: object, *, is_timed: bool) -> Notice:
    """Return the notice of a trace that has reached its limit at this second or round, at this agent."""
    where = f"{at:.3f} s" if is_timed else f"round {at}"
    text = (
        f"the trace reached its limit, and ends before {where}, where the process of agent {agent} had used "
        "its share; to keep more, give a larger number of entries as "
        f"{choose_spelling(command='--set record.trace=N', python='trace=N')}"
    )
    return Notice("cut-trace", text)


def list_traced_names(directory: Path) -> set[str]:
    """Return the names in the states of a run's trace. A run without a readable trace has none."""
    try:
        with (directory / TRACE_FILE).open(encoding="ascii", errors="replace") as file:
            events = [parse_line(line) for line in file if '"state"' in line]
    except OSError:
        return set()
    return {name for x in events if isinstance(x, list) and x[3] == "state" for name in x[4]}


def parse_line(line: str) -> Event | dict[str, Any] | None:
    """Return the event of a line, or the dict of the first or last line. Return None for a damaged one."""
    try:
        data: Event | dict[str, Any] = json.loads(line)
    except ValueError, RecursionError:
        return None
    return data if _is_valid(data) else None


def _is_valid(data: object) -> bool:
    match data:
        case [str() | None, int(), int() | float() as at, "fault", str(), str(), details]:
            return 0 <= at < _LATEST_TIME and describes_fault(details)
        case [str(), int(), int() | float() as at, *fields]:
            return 0 <= at < _LATEST_TIME and _are_valid_fields(fields)
        case {"format": _} | {"end": True}:
            return True
    return False


def _are_valid_fields(fields: list[Any]) -> bool:
    match fields:
        case ["send", list(to), str(), str(), str()] | [
            "send",
            list(to),
            str(),
            str(),
            str(),
            float() | None,
        ]:
            return all(type(receiver) is str for receiver in to)
        case (
            ["arrive" | "held" | "copied", str(), str()]
            | ["lost", str(), str(), str()]
            | ["round", str()]
            | ["start", None]
            | ["cut"]
        ):
            return True
        case ["state", dict(state)]:
            return all(type(text) is str for text in state.values())
        case ["start", float(unix_time)]:
            return 0 <= unix_time < _LATEST_TIME
    return False


def describes_fault(details: object) -> bool:
    """Return whether this is a dict with a fault's duration and links."""
    match details:
        case {"lasts": int() | float() | None as lasts, "links": list(links)}:
            are_pairs = all(type(link) is list and list(map(type, link)) == [str, str] for link in links)
            return are_pairs and 0 <= (lasts or 0) < _LATEST_TIME
    return False
