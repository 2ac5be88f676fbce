"""Hash a value by its contents, so that it can be compared with an earlier value or in another process.

A pickle will not do, because it also depends on the order of sets and on caches that mere reading fills.
"""

import copyreg
import functools
import hashlib
import io
import itertools
import random
import sys
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from enum import Enum
from types import CodeType, FunctionType, MappingProxyType, ModuleType, SimpleNamespace
from typing import Any

import numpy as np

from vicinal.node._user_code.shared_state.contents import list_attributes, list_entries

# These limits keep a digest to a fraction of a second. Beyond them, only the length of a collection is
# hashed, and only evenly spaced entries of an array.
MAX_PARTS = 100_000
MAX_ITEMS = 20_000
MAX_ARRAY_ENTRIES = 1_000_000

_LONG_TEXT = 1000  # characters or bytes; arbitrary
_SCALARS = frozenset((type(None), bool, int, float, complex, str, bytes))
_PACKAGES_WITHOUT_CACHES = (
    "builtins",
    "functools",
    "itertools",
    "numpy",
    "random",
    SimpleNamespace.__module__,
)


def digest_value(value: object, is_users: Callable[[type], bool], *, opens_libraries: bool = True) -> str:
    """Return a digest of a value and what it holds, breadth first.

    Args:
        is_users: whether a class is the user's. None of its methods is called.
        opens_libraries: whether to look inside the objects of libraries, which may fill a private cache when
            they are used.
    """
    digest = hashlib.sha256()
    parts = [value]
    opened: dict[int, int] = {}  # id -> position in `parts`, which keeps the objects alive
    long_texts: dict[int, bytes] = {}  # by id, since a list may hold one text very many times
    for position, part in enumerate(parts):
        if (type(part) is str or type(part) is bytes) and len(part) > _LONG_TEXT:
            if id(part) not in long_texts:
                long_texts[id(part)] = hashlib.sha256(_encode_member(part)).digest()
            digest.update(long_texts[id(part)])
        elif type(part) in _SCALARS:
            digest.update(_encode_member(part))
        # Hash a tuple or frozenset each time that it occurs. Whether equal ones are the same object depends
        # on how their module was loaded.
        elif type(part) in (tuple, frozenset) or opened.setdefault(id(part), position) == position:
            if len(parts) < MAX_PARTS:
                parts.extend(_list_contents(part, is_users, opens_libraries))
            digest.update(b"(%d)" % len(parts))
        else:
            digest.update(b"@%d" % opened[id(part)])
    return digest.hexdigest()


def _encode_member(member: Any) -> bytes:
    """Encode a scalar or a member of a set. Of an object that is not plain data, encode only the class."""
    kind = type(member)
    if kind in (tuple, frozenset):
        items = map(_encode_member, member)
        return b"(%b)" % b"".join(items if kind is tuple else sorted(items))
    if kind is int:
        return b"%x," % member  # `repr` refuses long integers
    if kind is bytes:
        return hashlib.sha256(member).digest()
    if issubclass(kind, Enum):
        return _encode_member(member._name_)
    is_plain = kind in _SCALARS or issubclass(kind, np.generic)
    return b"%a," % (member if is_plain else kind.__qualname__,)


def _list_contents(part: Any, is_users: Callable[[type], bool], opens_libraries: bool) -> Iterable[object]:
    """Return what distinguishes an object from others, without caches that mere reading fills."""
    kind = type(part)
    if issubclass(kind, io.IOBase) or is_global_generator(part):
        return ()  # each process is meant to have its own
    if issubclass(kind, type | ModuleType):
        return (part.__name__,)
    if kind is FunctionType:
        return (part.__code__,)
    if kind is CodeType:
        # Hash the bytecode only of a lambda. In other functions, pytest may have rewritten an `assert`, which
        # it does only in its own process.
        body = (part.co_code, part.co_consts, part.co_names) if part.co_name == "<lambda>" else ()
        return part.co_qualname, part.co_firstlineno, *body
    if issubclass(kind, Enum):
        return kind.__qualname__, part._name_
    items = _list_items(part)
    if is_users(kind):
        return kind.__qualname__, *list_attributes(part), *(items or ())
    if items is None and (opens_libraries or kind.__module__.partition(".")[0] in _PACKAGES_WITHOUT_CACHES):
        items = _list_pickled_state(part)
    return kind.__qualname__, *(items or ())


def is_global_generator(part: object) -> bool:
    """Recognise the generator behind the functions of ``random`` or ``numpy.random``."""
    numpy_generator = getattr(sys.modules.get("numpy.random.mtrand"), "_rand", None)
    return part is not None and (part is vars(random)["_inst"] or part is numpy_generator)


def _list_items(part: Any) -> Iterable[object] | None:
    """Return the size and the items of a collection, or None for any other object."""
    kind = type(part)
    if issubclass(kind, dict | MappingProxyType):
        table = dict(part) if kind is MappingProxyType else part
        entries = list_entries(table, MAX_ITEMS)
        # A dict that is built from a set of strings has another order in each process.
        entries.sort(key=lambda entry: _encode_member(entry[0]))
        return max(0, dict.__len__(table) - MAX_ITEMS), *itertools.chain.from_iterable(entries)
    if kind in (set, frozenset):
        return len(part), _encode_member(frozenset(part)) if len(part) <= MAX_ITEMS else None
    for base in (list, tuple, deque):
        if issubclass(kind, base):
            return base.__len__(part), *itertools.islice(base.__iter__(part), MAX_ITEMS)
    if issubclass(kind, np.ndarray):
        array = np.asarray(part)
        is_plain = array.dtype.kind in "biufcSUmM"  # the bytes of other types hold addresses or padding
        limit = MAX_ARRAY_ENTRIES if is_plain else MAX_ITEMS
        sample = array.flat[:: max(1, -(-array.size // limit))]
        return array.shape, array.dtype.str, sample.tobytes() if is_plain else sample.tolist()
    if str(kind.__module__).startswith("networkx.classes.") and hasattr(part, "_adj"):
        return part.graph, part._node, part._adj
    if str(kind.__module__).startswith("scipy.sparse.") and hasattr(part, "tocsr") and part.ndim == 2:
        matrix = part.tocsr(copy=True)
        matrix.sum_duplicates()  # methods such as `max` do this in place
        return matrix.shape, matrix.indptr, matrix.indices, matrix.data
    return None


def is_opaque(part: object) -> bool:
    """Return whether a digest shows nothing of a library's object but its class, as for a database."""
    return _list_items(part) is None and not _list_pickled_state(part)


def _list_pickled_state(part: Any) -> list[object]:
    """Return what ``pickle`` would save of a library's object, or nothing if it has no such state."""
    if issubclass(type(part), Iterator):  # pickling those of `itertools` is deprecated
        return [repr(part)] if type(part) is itertools.count else []
    if type(part) is functools.partial:  # its pickle changes once anyone has read its `__dict__`
        return [(part.func,), (part.func, part.args, part.keywords, vars(part) or None)]
    try:
        reduce = copyreg.dispatch_table.get(type(part))
        recipe = part.__reduce_ex__(4) if reduce is None else reduce(part)
    except Exception:  # locks, sockets and the like raise any exception; hash only their class
        return []
    return [recipe] if isinstance(recipe, str) else list(recipe[1:3])
