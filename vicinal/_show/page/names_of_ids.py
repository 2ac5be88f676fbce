"""Put the user's names into the inputs, messages and states of a mechanism, whose agents know only ids."""

import bisect
import re
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from vicinal.topologies._graphs.agent_names import name_agent
from vicinal.topologies._loading.link_ids import name_links

if TYPE_CHECKING:
    from vicinal._results.record.journal.trace_file import Event
    from vicinal.interface.legend import Link
    from vicinal.topologies import LoadedScenario

# A string that may be an id, as ``repr`` writes it, or the start of one at which a trace has cut its text.
_QUOTED_WORD = re.compile(r"'([\w-]+)('|…)")


class NamesOfIds:
    """The names of those agents and links whose ids differ from them.

    There are none in the run of a user's function. It sees the nodes, so its texts are the user's own.
    """

    def __init__(self, loaded: LoadedScenario, links: Iterable[Link]) -> None:
        names: dict[str, str] = {}
        if not loaded._runs_function:
            names = name_links(loaded, links) | {i: name_agent(i, loaded.nodes) for i in loaded.nodes}
        self._names = {i: name for i, name in names.items() if name != i}
        self._sorted_ids = sorted(self._names)

    def restore_in_input(self, private: Mapping[str, Any]) -> dict[str, Any]:
        """Return a copy of a private input with names. Its own keys are fields, and stay."""
        if not self._names:
            return dict(private)
        return {field: self._restore_in_data(value) for field, value in private.items()}

    def restore_in_event(self, event: Event) -> Event:
        """Return an event of a trace with names in its message or its state."""
        if not self._names:
            return event
        if event[3] == "send":
            return [*event[:6], self._restore_in_text(event[6]), *event[7:]]
        if event[3] == "state":
            state = {self._restore_in_key(key): self._restore_in_text(x) for key, x in event[4].items()}
            return [*event[:4], state, *event[5:]]
        return event

    def _restore_in_data(self, value: object) -> object:
        if isinstance(value, Mapping):
            return {self._restore_in_data(key): self._restore_in_data(x) for key, x in value.items()}
        if isinstance(value, list | tuple):
            return [self._restore_in_data(entry) for entry in value]
        return self._names.get(value, value) if isinstance(value, str) else value

    def _restore_in_key(self, key: str) -> str:
        """Rename the link or agent in a key such as ``quote.LINK.0``. A number is the index of an entry."""
        stem, *parts = key.split(".")
        return ".".join(
            [stem, *(part if part.isdecimal() else self._names.get(part, part) for part in parts)]
        )

    def _restore_in_text(self, text: str) -> str:
        def rename(match: re.Match[str]) -> str:
            word, ending = match.groups()
            if ending == "…":
                return "…" if self._begins_an_id(word) else match[0]
            return repr(self._names[word]) if word in self._names else match[0]

        return _QUOTED_WORD.sub(rename, text)

    def _begins_an_id(self, start: str) -> bool:
        position = bisect.bisect_left(self._sorted_ids, start)
        return position < len(self._sorted_ids) and self._sorted_ids[position].startswith(start)
