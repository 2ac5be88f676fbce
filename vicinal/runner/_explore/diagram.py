"""Draw the events of a run as a Mermaid sequence diagram."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from vicinal.runner._explore.trace import DELIVERED

if TYPE_CHECKING:
    from vicinal.runner._explore.trace import TraceEvent

# Mermaid reads these words as keywords at the start of a line or a name, in any case.
_KEYWORDS = re.compile(
    "accdescr|acctitle|activate|actor|alt|and|as|autonumber|box|break|create|critical|deactivate|destroy|"
    "details|else|end|links?|loop|note|off|opt|option|over|par|par_over|participant|properties|rect|"
    "sequencediagram|title.*",
    re.IGNORECASE,
)
# These characters end a statement, or start a comment, a directive, HTML, a formula or a code block. A colon
# is special only directly before other text, where it can be read as part of a style.
_SPECIAL = re.compile(r"[#;%<>&$`\x00-\x1f\x7f-\x9f\u2028\u2029]|:(?=\S)")


def draw_diagram(events: Sequence[TraceEvent], agents: Sequence[str]) -> str:
    """Return the diagram of ``events``. It shows those of the ``agents`` that take part in them."""
    involved = {name for event in events for name in (event.agent, event.sender)}
    shown = [name for name in agents if name in involved] or list(agents[:1])
    handles = _choose_handles(shown)
    lines = ["sequenceDiagram"]
    for name, handle in handles.items():
        lines.append(f"  participant {name}" if handle == name else f"  participant {handle} as {name}")
    whole_width = ",".join(dict.fromkeys((handles[shown[0]], handles[shown[-1]])))
    lines += [_draw_event(event, handles, whole_width) for event in events]
    return "\n".join(lines)


def _choose_handles(agents: Sequence[str]) -> dict[str, str]:
    """Return the word by which the diagram refers to each agent. It is the id if Mermaid can read that."""
    handles = {}
    for number, name in enumerate(agents):
        if re.fullmatch(r"\w+", name) and not _KEYWORDS.fullmatch(name):
            handles[name] = name
        else:
            handle = f"agent{number}"
            while handle in agents:
                handle += "_"
            handles[name] = handle
    return handles


def _draw_event(event: TraceEvent, handles: Mapping[str, str], whole_width: str) -> str:
    """Return an arrow for a message, and a note for any other event."""
    text = _SPECIAL.sub(lambda match: f"#{ord(match[0])};", event.text)
    if event.agent is not None and event.sender is not None:
        arrow = "->>" if event.kind == DELIVERED else "-x"
        return f"  {handles[event.sender]}{arrow}{handles[event.agent]}: {event.time:.3f} {text}"
    over = whole_width if event.agent is None else handles[event.agent]
    return f"  Note over {over}: {event.time:.3f} {event.kind} {text}".rstrip()
