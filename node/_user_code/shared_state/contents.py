"""Look into a value, up to a fixed size, and reduce it to a number that changes when the value does.

Nothing here calls the user's code, not even an overridden ``__iter__``, so looking changes no result.
"""

import functools
import itertools
import random
from collections import defaultdict, deque
from collections.abc import Callable, Hashable, Iterable
from enum import Enum
from types import MemberDescriptorType, MethodType, ModuleType, SimpleNamespace
from typing import Any

import numpy as np

from vicinal.node._user_code.instance_dict import read_instance_dict

# The number of parts of one variable that are read. Of larger data, the rest counts only with its length.
MAX_PARTS = 1000
# The number of evenly spaced entries that are read from an array.
MAX_ARRAY_ENTRIES = 4096

GRAPH_MODULES = ("networkx.classes.graph", "networkx.classes.digraph")
PLAIN_TYPES = (float, int, str)  # most parts of large data
_COLLECTIONS = (list, tuple, deque, set, frozenset)
_CONTAINERS = (dict, *_COLLECTIONS)
_GENERATORS = (random.Random, np.random.Generator, np.random.RandomState)


def list_parts(value: object, is_users: Callable[[type], bool], limit: int = MAX_PARTS) -> list[object]:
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
            parts.extend(itertools.islice(_list_children(part, is_users, limit), limit - len(parts)))
    return parts


def fingerprint(value: object, is_users: Callable[[type], bool]) -> int:
    """Return a hash of a value's contents, which is comparable only within this process."""
    return hash(tuple(map(_summarise, list_parts(value, is_users))))


def is_opaque_iterator(value: object) -> bool:
    """Return whether a value is an iterator whose position no fingerprint shows. Files do not count."""
    kind = type(value)
    is_standard = kind.__module__ in ("builtins", "itertools", "_csv")
    return is_standard and hasattr(kind, "__next__") and kind is not itertools.count


def _list_children(value: Any, is_users: Callable[[type], bool], limit: int) -> Iterable[object]:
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
    if kind.__module__ in GRAPH_MODULES:
        return [vars(value).get(table) for table in ("graph", "_node", "_adj")]
    return ()


def list_entries(table: dict[Any, Any], limit: int = MAX_PARTS) -> list[tuple[object, object]]:
    """Return the first entries of a dict, without those that merely reading a ``defaultdict`` adds."""
    entries = list(itertools.islice(dict.items(table), limit))
    if type(table) is defaultdict and table.default_factory in (int, float, list, set, dict):
        return [(key, item) for key, item in entries if type(item) is not table.default_factory or item]
    return entries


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


def _summarise(part: Any) -> Hashable:
    """Describe one part of a value, without what it holds."""
    kind: Any = type(part)
    if kind in _CONTAINERS:  # the usual case, decided quickly
        return kind, len(part)
    if kind in (str, bytes, bool) or part is None:
        return kind, part
    if kind is int:
        return hex(part)  # -1 and -2 have the same hash
    if kind in (float, complex, itertools.count) or issubclass(kind, np.number | np.bool_):
        return repr(part)
    if kind is bytearray:
        return len(part), bytes(part[:MAX_ARRAY_ENTRIES])
    if issubclass(kind, np.ndarray):
        array = np.asarray(part)
        if array.dtype.kind not in "biufcSU":  # the bytes of other types hold addresses or padding
            return tuple(array.shape)
        entries = array.ravel() if array.flags.c_contiguous else array.flat  # a view is read much faster
        return array.shape, entries[:: array.size // MAX_ARRAY_ENTRIES + 1].copy().tobytes()
    if kind in _GENERATORS:
        return _summarise_generator(part)
    if kind is defaultdict:
        return kind
    for base in _CONTAINERS:
        if issubclass(kind, base):
            return kind, base.__len__(part)
    return id(part)


def _summarise_generator(generator: Any) -> Hashable:
    """Describe the state of a random generator."""
    if hasattr(generator, "getstate"):
        return generator.getstate()[1:]  # type: ignore[no-any-return]
    is_legacy = hasattr(generator, "get_state")
    state = generator.get_state(legacy=False) if is_legacy else generator.bit_generator.state
    return fingerprint(state, lambda cls: False)
