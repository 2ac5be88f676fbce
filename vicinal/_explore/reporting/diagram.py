"""Draw the events of a run as a Mermaid sequence diagram."""

import re
from collections.abc import Hashable, Mapping, Sequence
from typing import TYPE_CHECKING

from vicinal._explore.reporting.events import DELIVERED
from vicinal._results.record.run_files.message_diagram import PENDING
from vicinal.topologies._graphs.agent_names import name_agent, name_agents_in_event

if TYPE_CHECKING:
    from vicinal._explore.reporting.events import TraceEvent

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


def draw_diagram(events: Sequence[TraceEvent], agents: Sequence[str], nodes: Mapping[str, Hashable]) -> str:
    """Return the diagram of ``events``. It shows those of the ``agents`` that take part in them.

    If they have ``nodes``, they are called by those, and stand in their order.
    """
    places = {agent: place for place, agent in enumerate(nodes)}
    agents = sorted(agents, key=lambda agent: places.get(agent, len(places)))
    involved = {name for event in events for name in (event.agent, event.sender)}
    shown = [name for name in agents if name in involved] or list(agents[:1])
    handles = _choose_handles(shown, nodes)
    lines = ["sequenceDiagram"]
    for agent, handle in handles.items():
        name = _escape(name_agent(agent, nodes))
        lines.append(f"  participant {name}" if handle == name else f"  participant {handle} as {name}")
    whole_width = ",".join(dict.fromkeys((handles[shown[0]], handles[shown[-1]])))
    lines += [_draw_event(event, handles, whole_width, nodes) for event in events]
    return "\n".join(lines)


def _choose_handles(agents: Sequence[str], nodes: Mapping[str, Hashable]) -> dict[str, str]:
    """Return the word by which the diagram refers to each agent: its node or id, if Mermaid can read that."""
    handles = {}
    for number, agent in enumerate(agents):
        name = str(nodes[agent]) if isinstance(nodes.get(agent), int) else agent
        if re.fullmatch(r"\w+", name) and not _KEYWORDS.fullmatch(name):
            handles[agent] = name
        else:
            handle = f"agent{number}"
            while handle in agents:
                handle += "_"
            handles[agent] = handle
    return handles


def _escape(text: str) -> str:
    return _SPECIAL.sub(lambda match: f"#{ord(match[0])};", text)


def _draw_event(
    event: TraceEvent, handles: Mapping[str, str], whole_width: str, nodes: Mapping[str, Hashable]
) -> str:
    """Return an arrow for a message, and a note for any other event."""
    text = _escape(name_agents_in_event(event.kind, event.agent, event.text, nodes))
    if event.agent is not None and event.sender is not None:
        arrow = {DELIVERED: "->>", PENDING: "--)"}.get(event.kind, "-x")
        return f"  {handles[event.sender]}{arrow}{handles[event.agent]}: {event.time:.3f} {text}"
    over = whole_width if event.agent is None else handles[event.agent]
    return f"  Note over {over}: {event.time:.3f} {event.kind} {text}".rstrip()
