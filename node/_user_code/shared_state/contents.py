"""List what a value holds, up to a fixed size.

Nothing here calls the user's code, not even an overridden ``__iter__``, so looking changes no result.
"""

import functools
import itertools
import sys
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator
from enum import Enum
from types import MemberDescriptorType, MethodType, ModuleType, SimpleNamespace
from typing import Any

from vicinal.node._user_code.instance_dict import read_instance_dict

_MAX_PARTS = 1000  # arbitrary
_GRAPH_MODULES = ("networkx.classes.graph", "networkx.classes.digraph")
PLAIN_TYPES = (float, int, str)  # most parts of large data
_COLLECTIONS = (list, tuple, deque, set, frozenset)


def list_parts(value: object, is_users: Callable[[type], bool], limit: int = _MAX_PARTS) -> list[object]:
    """Return a value and what it holds, breadth first, up to ``limit`` parts.

    Args:
        is_users: whether a class is the user's. The objects of libraries are not opened, because many of them
            fill private caches when they are read.
    """
    parts = [value]
    opened = set()
    for part in parts:
        if len(parts) >= limit:
            break
        if type(part) not in PLAIN_TYPES and id(part) not in opened:
            opened.add(id(part))
            parts.extend(itertools.islice(list_children(part, is_users, limit) or (), limit - len(parts)))
    return parts


def is_opaque_iterator(value: object) -> bool:
    """Return whether a value is an iterator whose position no digest shows. Files do not count."""
    kind = type(value)
    is_standard = kind.__module__ in ("builtins", "itertools", "_csv")
    return is_standard and hasattr(kind, "__next__") and kind is not itertools.count


def is_mock(value: object) -> bool:
    """Return whether a value is a mock of ``unittest.mock``, without importing that slow module."""
    return issubclass(type(value), getattr(sys.modules.get("unittest.mock"), "NonCallableMock", ()))


def holds_mock(value: object, is_users: Callable[[type], bool]) -> bool:
    """Return whether a value is a mock or holds one, as a function that ``autospec`` has made does."""
    if "unittest.mock" not in sys.modules:
        return False
    for part in list_parts(value, is_users):
        attributes = None if issubclass(type(part), type | ModuleType) else read_instance_dict(part)
        if any(map(is_mock, (part, *(attributes or {}).values()))):
            return True
    return False


def list_children(value: Any, is_users: Callable[[type], bool], limit: int) -> Iterable[object] | None:
    """Return what a value holds directly, or None if it is not opened. ``limit`` is for a dict's entries."""
    kind = type(value)
    if issubclass(kind, dict):
        return itertools.chain.from_iterable(list_entries(value, limit))
    for base in _COLLECTIONS:
        if issubclass(kind, base):
            return base.__iter__(value)
    if kind is functools.partial:
        return value.func, value.args, value.keywords
    if kind is MethodType and is_users(type(value.__self__)):
        return (value.__self__,)
    if issubclass(kind, type | ModuleType | Enum):
        return ()
    if kind is SimpleNamespace or is_users(kind):
        return list_attributes(value)
    if kind.__module__ in _GRAPH_MODULES:
        return [vars(value).get(table) for table in ("graph", "_node", "_adj")]
    return None


def list_entries(table: dict[Any, Any], limit: int) -> list[tuple[object, object]]:
    """Return the first entries of a dict, without those that merely reading a ``defaultdict`` adds."""
    entries = list(itertools.islice(dict.items(table), limit))
    if type(table) is defaultdict and table.default_factory in (int, float, list, set, dict):
        return [(key, item) for key, item in entries if type(item) is not table.default_factory or item]
    return entries


def list_member_attributes(cls: type[Enum]) -> Iterator[tuple[str, str, object]]:
    """Yield the member, name and value of each attribute that the user has given to an enum's members."""
    for member_name, member in cls.__members__.items():
        for name, value in vars(member).items():
            is_pythons = name.startswith("_") and name.endswith("_")
            if not is_pythons and type(getattr(cls, name, None)) is not functools.cached_property:
                yield member_name, name, value


def list_attributes(instance: object) -> list[object]:
    """Return the values of an object's attributes, except for those of ``functools.cached_property``."""
    declared = {name: x for cls in reversed(type(instance).__mro__) for name, x in vars(cls).items()}
    values = []
    for name, value in list((read_instance_dict(instance) or {}).items()):
        if type(declared.get(name)) is not functools.cached_property:
            values.append(value)
    for slot in declared.values():
        if type(slot) is MemberDescriptorType and slot.__name__ != "__dict__":
            try:
                values.append(slot.__get__(instance))
            except AttributeError:  # the slot is empty
                values.append(None)
    return values
