"""With ``native``, keep the tuples and keys of data that is stored as JSON.

An input is *packed*: tags inside it mark what JSON would lose. A result is *split* into plain data, which
tables and checks read as usual, and its *types*, from which the user gets it back as it was.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from dataclasses import fields, is_dataclass
from typing import Any

import numpy as np

from vicinal.node.protocol._native import KEYS_TAG, key_from_json, key_to_json

_TUPLE_TAG = "vicinal:tuple"
_SCALAR_TYPES = frozenset({float, int, str, bool, type(None)})


def _name_keys(keys: Mapping[Any, Any]) -> list[str]:
    """Return a different text for each key, also for 1 and "1"."""
    names = [str(key_from_json(key_to_json(key))) for key in keys]
    return names if len(set(names)) == len(names) else [repr(key) for key in keys]


def pack_input(value: Any) -> Any:
    """Return an input whose tuples and keys survive JSON. Packing it again changes nothing."""
    if isinstance(value, list | tuple):
        items = [*value] if _SCALAR_TYPES.issuperset(map(type, value)) else [*map(pack_input, value)]
        return {_TUPLE_TAG: items} if isinstance(value, tuple) else items
    if not isinstance(value, Mapping):
        return value
    if all(isinstance(key, str) for key in value):
        return {key: pack_input(item) for key, item in value.items()}
    names = _name_keys(value)
    keys = [[name, key_to_json(key)] for name, key in zip(names, value, strict=True)]
    return {**dict(zip(names, map(pack_input, value.values()), strict=True)), KEYS_TAG: keys}


def unpack_input(value: Any) -> Any:
    """Undo ``pack_input``. Entries that an override has added since then keep their text as the key."""
    if isinstance(value, list | tuple):
        return [*value] if _SCALAR_TYPES.issuperset(map(type, value)) else [*map(unpack_input, value)]
    if type(value) is not dict:
        return value
    if _TUPLE_TAG in value:
        return tuple(unpack_input(value[_TUPLE_TAG]))
    entries = {name: unpack_input(item) for name, item in value.items() if name != KEYS_TAG}
    keyed = {key_from_json(key): entries.pop(name) for name, key in value.get(KEYS_TAG, ())}
    return keyed | entries


def split_types(value: Any, *, with_arrays: bool = False) -> tuple[Any, Any]:
    """Return a result with text for its keys, and its types: [kind, details], or None if JSON loses nothing.

    Sets become lists and dataclasses dicts, as without ``native``.

    Args:
        with_arrays: whether the arrays will become lists, so that the types must describe them.
    """
    if isinstance(value, np.ndarray):
        return value, ["array", [value.dtype.str, [*value.shape]]] if with_arrays else None
    if is_dataclass(value):
        value = {field.name: getattr(value, field.name) for field in fields(value)}
    if isinstance(value, Mapping):
        return _split_mapping(value, with_arrays)
    if isinstance(value, set | frozenset):
        value = _sort_members(value)
    if not isinstance(value, list | tuple | deque):
        return value, None
    kind = "tuple" if isinstance(value, tuple) else "list"
    parts = [split_types(item, with_arrays=with_arrays) for item in value]
    details = [types for _, types in parts] if any(types for _, types in parts) else None
    return [plain for plain, _ in parts], [kind, details] if details or kind == "tuple" else None


def _sort_members(members: Any) -> list[Any]:
    try:
        return sorted(members)
    except TypeError:
        return sorted(members, key=repr)


def _split_mapping(value: Mapping[Any, Any], with_arrays: bool) -> tuple[Any, Any]:
    plain, details = {}, []
    for name, (key, item) in zip(_name_keys(value), value.items(), strict=True):
        plain[name], types = split_types(item, with_arrays=with_arrays)
        details.append([name, key_to_json(key), types])
    loses_nothing = all(name == key and types is None for name, key, types in details)
    return plain, None if loses_nothing else ["dict", details]


def restore_types(plain: Any, types: Any) -> Any:
    """Undo ``split_types``."""
    if types is None:
        return plain
    kind, details = types
    if kind == "array":
        dtype, shape = details
        return np.array(plain, dtype).reshape(shape)
    if kind == "dict":
        return {key_from_json(key): restore_types(plain[name], inner) for name, key, inner in details}
    items = plain if details is None else map(restore_types, plain, details)
    return tuple(items) if kind == "tuple" else list(items)
