"""Find out whether agents change their copies of a monitor in ``rules`` or ``private``.

Each agent has its own copy of its inputs, and may change it. But if the object is a mock, or if other code
reads the original, a test may pass only because it sees no change.

The caller finds those objects among the originals, and passes on only their places. Each agent's process then
looks at the same places in the copies. Arrays and frames are not looked at, because ``x += step`` on an
agent's own start is right.
"""

import operator
import pickle
import sys
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextvars import ContextVar
from enum import Enum
from functools import partial
from types import BuiltinFunctionType, FunctionType, ModuleType
from typing import Any

from vicinal.node._user_code.own_variables.current import OwnVariables
from vicinal.node._user_code.shared_state.contents import is_mock, list_children
from vicinal.node._user_code.shared_state.digests import digest_value, is_opaque
from vicinal.node._user_code.source_files import is_users_module

# An input's label, such as "rules['printer']" -> the positions that lead to each watched object in it.
type Places = Mapping[str, Sequence[Sequence[int]]]

# The names under which the argument ``variables`` declares the inputs.
INPUT_NAMES = ("rules", "private")
# A sweep finds the places once for all its runs, since its workers have no originals.
KNOWN_PLACES: ContextVar[Places | None] = ContextVar("places", default=None)

_SCALARS = frozenset((type(None), bool, int, float, complex, str, bytes))
_CODE = (type, FunctionType, BuiltinFunctionType, ModuleType, Enum)
# Arbitrary. This many objects are searched among all originals, and watched in one copy.
_MAX_SEARCHED = 10_000
_MAX_WATCHED = 1000
# A change that is undone shows only between steps. The comparisons there stop after this many entries, which
# take about 0.1 s. An object counts as several entries.
_ENTRIES_BETWEEN_STEPS = 500_000
_ENTRIES_PER_OBJECT = 50


def label_inputs(rules: object, privates: Iterable[object]) -> list[tuple[str, object]]:
    """Return the label and value of each rule and private input that can hold a monitor."""
    entries = rules.items() if isinstance(rules, Mapping) else ()
    of_rules = [(f"rules[{key!r}]", value) for key, value in entries if _may_change(value)]
    return of_rules + [("private", value) for value in privates if _may_change(value)]


def name_argument(label: str) -> str:
    """Return "rules" or "private" for the label of an input."""
    return label.partition("[")[0]


def find_places(inputs: Iterable[tuple[str, object]], is_read: Callable[[object], bool]) -> Places:
    """Return the places of the mocks in some labelled inputs, and of the outermost objects that are read."""
    places: dict[str, set[tuple[int, ...]]] = {}
    queue: list[tuple[str, tuple[int, ...], object]] = [(label, (), value) for label, value in inputs]
    for label, positions, part in queue:  # the list grows
        if is_mock(part) or is_read(part):
            if next(_list_changeable(part), None) is not None:
                places.setdefault(label, set()).add(positions)
        elif len(queue) < _MAX_SEARCHED:
            queue += [(label, (*positions, k), child) for k, child in _select_children(part)]
    return {label: sorted(found) for label, found in places.items()}


class InputWatch:
    """Compares the objects at some places in each agent's inputs with what they held at its start."""

    def __init__(self, places: Places) -> None:
        self.places = places
        self._changed: set[str] = set()
        self._snapshots: list[_Snapshot] = []
        self._entries_left = _ENTRIES_BETWEEN_STEPS

    def add_agent(self, rules: object, private: object, own: OwnVariables | None) -> OwnVariables | None:
        """Watch the inputs of an agent that starts. Return the variables with which it takes its steps."""
        snapshots = [
            _Snapshot(label, _follow(value, positions))
            for label, value in [("rules", rules), *label_inputs(rules, [private])]
            for positions in self.places.get(label, ())
        ]
        self._snapshots += snapshots
        if snapshots and self._entries_left > 0:
            own = own or OwnVariables((), threading.RLock())
            own.after_step.append(partial(self._look_after_step, snapshots))
        return own

    def _look_after_step(self, snapshots: list[_Snapshot]) -> None:
        if self._entries_left > 0:
            self._entries_left -= sum(snapshot.entries for snapshot in snapshots)
            self._compare(snapshots)

    def _compare(self, snapshots: Iterable[_Snapshot]) -> None:
        for snapshot in snapshots:
            if snapshot.label not in self._changed and snapshot.is_outdated():
                self._changed.add(snapshot.label)

    def list_changed(self) -> set[str]:
        """Return the labels of the inputs that some agent has changed, in any run so far."""
        self._compare(self._snapshots)
        return self._changed

    def end_run(self) -> None:
        """Compare the copies for the last time, and let go of them."""
        self._compare(self._snapshots)
        self._snapshots.clear()


class _Snapshot:
    """What each object in a value holds now.

    Attributes:
        entries: a measure of the time that a comparison takes.
    """

    def __init__(self, label: str, value: object) -> None:
        self.label = label
        self._contents = [(part, _read_contents(part)) for part in _list_changeable(value)]
        self.entries = sum(_ENTRIES_PER_OBJECT + len(contents) for _, contents in self._contents)

    def is_outdated(self) -> bool:
        """Return whether one of the objects has changed."""
        return not all(_are_same(_read_contents(part), before) for part, before in self._contents)


def _read_contents(part: Any) -> list[object] | str | bytes:
    """Return the objects that a part holds, or for a library's object its digest or pickle."""
    if is_mock(part):
        return list(part.mock_calls)
    if (children := _open(part)) is not None:
        return children
    if not is_opaque(part):
        return digest_value(part, _is_users)
    try:
        return pickle.dumps(part)
    except Exception:  # an object's own `__reduce__` may raise anything; only its class shows
        return type(part).__name__


def _are_same(now: Sequence[object], before: Sequence[object]) -> bool:
    if type(now) is list:  # `==` would call the user's code
        return len(now) == len(before) and all(map(operator.is_, now, before))
    return now == before


def _list_changeable(value: object) -> Iterator[object]:
    """Yield the objects in a value that an agent could change, breadth first."""
    parts = [value] if _may_change(value) else []
    seen = {id(value)}
    for part in parts:  # the list grows
        if not isinstance(part, tuple | frozenset):
            yield part
        for _, child in _select_children(part):
            if id(child) not in seen and len(parts) < _MAX_WATCHED:
                seen.add(id(child))
                parts.append(child)


def _follow(value: object, positions: Iterable[int]) -> object:
    """Return the object at a place, or None if this agent's input has no such place."""
    for position in positions:
        children = _open(value) or ()
        value = children[position] if position < len(children) else None
    return value


def _select_children(part: object) -> list[tuple[int, object]]:
    """Return the position and value of each object that a part holds directly, if it may change."""
    children = _open(part) or ()
    if _SCALARS.issuperset(map(type, children)):  # much faster for large data
        return []
    return [(k, child) for k, child in enumerate(children) if _may_change(child)]


def _open(part: object) -> list[object] | None:
    children = list_children(part, _is_users, sys.maxsize)
    return None if children is None else list(children)


def _may_change(value: object) -> bool:
    kind = type(value)
    if kind in _SCALARS or issubclass(kind, _CODE):
        return False
    is_array_or_frame = hasattr(kind, "shape") and not _is_users(kind)
    return not is_array_or_frame


def _is_users(cls: type) -> bool:
    return is_users_module(cls.__module__)
