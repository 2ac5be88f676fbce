"""Find the place in a parsed scenario that a dotted key such as ``mechanism.rules.w[1]`` names."""

import re
from collections.abc import Collection, Iterable, Mapping
from typing import Any, NamedTuple

from vicinal.interface.errors import ScenarioError, format_key_path
from vicinal.node._arrays.references import KEY as ARRAY_KEY
from vicinal.node._values.nodes import key_from_json
from vicinal.node._values.typed_json import add_key, find_tag, make_entries_editable, open_tuple

_SEGMENT = re.compile(r"""\s*(?:"([^"]*)"|'([^']*)')((?:\[-?\d+\])*)\s*(?=\.|\Z)|([^.]*)""")
_INDEXED = re.compile(r"(.+?)((?:\[-?\d{1,18}\])+)")
_INDEX = re.compile(r"-?\d{1,18}")
_MAX_SEGMENTS = 256  # validation refuses deeper tables anyway
# The sections in which a scenario that has been loaded has ids for the names that the user wrote.
_SECTIONS_WITH_IDS = ("environment", "utilities", "learning")
# The key of ``[environment]`` that has the names of such links as have ids, but are no agents.
LINK_NAMES = "link_names"

KeyPath = tuple[str | int, ...]


class Place(NamedTuple):
    """An entry of a table or a list, which need not exist yet.

    Attributes:
        container: the table or the list.
        path: the keys and indices from the top of the scenario. The last one is the entry's.
        known: how many of them existed before the place was sought.
    """

    container: Any
    path: KeyPath
    known: int

    @property
    def exists(self) -> bool:
        return self.known == len(self.path)


def look_up(data: Any, path: Iterable[str | int]) -> Any:
    """Return the entry of nested tables under these keys, or None."""
    for key in path:
        data = data.get(key) if isinstance(data, Mapping) else None
    return data


def list_enclosing_keys(key: str) -> list[str]:
    """Return the dotted keys of the tables and lists in which a key lies."""
    return [key[: mark.start()] for mark in re.finditer(r"[.\[]", key)]


def is_overridden(key: str, overridden: Collection[str]) -> bool:
    """Return whether a dotted key is among the ``overridden`` ones, or lies within one of them."""
    return any(other in overridden for other in (key, *list_enclosing_keys(key)))


def split_key(dotted: str) -> list[str]:
    """Split a key at its dots, except for those within a quoted name, as in ``per."n.1"``."""
    segments = []
    position = 0
    while position <= len(dotted):
        match = _SEGMENT.match(dotted, position)
        assert match is not None
        is_quoted = match[4] is None
        segments.append((match[1] or match[2] or "") + match[3] if is_quoted else match[4].strip())
        position = match.end() + 1
    return segments


def list_noted_names(data: Mapping[str, Any]) -> dict[str, str]:
    """Return id -> name for the agents and links that a scenario has noted when it was loaded before."""
    links = look_up(data, ("environment", LINK_NAMES))
    nodes = look_up(data, ("topology", "native_nodes"))
    pairs = [*(links.items() if isinstance(links, dict) else ()), *(nodes if isinstance(nodes, list) else ())]
    return {str(x[0]): str(key_from_json(x[1])) for x in pairs if isinstance(x, list | tuple) and len(x) == 2}


def find_place(data: dict[str, Any], segments: list[str], description: str) -> Place:
    """Return the place that a split key names, and create the tables on the way to it.

    ``w[1]`` and ``w.1`` name an entry of the list ``w``. If there is no such entry, ``w[1]`` is a plain name.
    A packed tuple counts as a list. The entries of an array are noted beside its reference, until it is read.
    An agent's name leads to the entry that has its id.

    Raises:
        ScenarioError: starting with ``description``, if the key crosses a value that has no such part.
    """
    if len(segments) > _MAX_SEGMENTS:
        raise ScenarioError(
            f"{description:.60}...: a key of {len(segments):,} parts; expected at most {_MAX_SEGMENTS}"
        )
    container: Any = data
    path: list[str | int] = []
    known = 0
    names = list_noted_names(data) if segments[0] in _SECTIONS_WITH_IDS else {}
    ids = {name: agent for agent, name in names.items()}
    for segment in segments:
        if path:
            container = _enter(container, path[-1])
        is_name = isinstance(container, dict) and segment not in container and ids.get(segment) in container
        key = ids[segment] if is_name else segment
        *steps, last = _list_steps(container, key, f"{description}: {format_key_path(path)}")
        for step in steps:
            container = _enter(container, step)
        path += [*steps, last]
        if isinstance(container, list) or last in container:
            known = len(path)
        else:
            add_key(container, str(last))
    return Place(container, tuple(path), known)


def _enter(container: Any, key: str | int) -> Any:
    """Return the table or list at a key, in which an entry can be replaced. A missing one is created."""
    value = container.setdefault(key, {}) if isinstance(container, dict) else container[key]
    container[key] = make_entries_editable(value)
    return open_tuple(container[key])


def _list_steps(container: object, segment: str, subject: str) -> list[str | int]:
    """Return the keys and indices for which one segment of a dotted key stands."""
    if isinstance(container, list):
        if not (_INDEX.fullmatch(segment) and _has_index(container, int(segment))):
            raise ScenarioError(
                f"{subject} is not a table, but a list of {len(container)}; expected an index, counted from 0"
            )
        return [int(segment) % len(container)]
    if not isinstance(container, dict) or find_tag(container):
        raise ScenarioError(f"{subject} is not a table")
    match = _INDEXED.fullmatch(segment)
    if match is None or segment in container:
        return [segment]
    steps: list[str | int] = [match[1]]
    value: Any = container.get(match[1])
    indices = _INDEX.findall(match[2])
    for position, index in enumerate(map(int, indices)):
        value = open_tuple(make_entries_editable(value))
        if isinstance(value, dict) and find_tag(value):
            raise ScenarioError(
                f"{subject}.{match[1]} has no entries by position; replace it as a whole, or give a list"
            )
        if isinstance(value, dict) and ARRAY_KEY in value:
            return [*steps, *indices[position:]]
        if not _has_index(value, index):
            return [segment]
        steps.append(index % len(value))
        value = value[index]
    return steps


def _has_index(value: object, index: int) -> bool:
    return isinstance(value, list) and -len(value) <= index < len(value)
