"""Keep the tuples, keys, sets and infinities of data that is stored as JSON.

An input is *packed*: tags inside it mark what JSON would lose. A result is *split* into plain data, which
tables and checks read as usual, and its *types*, from which the user gets it back as it was.
"""

import ast
import contextlib
import json
import math
from collections import deque
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, fields, is_dataclass
from typing import Any

import numpy as np

from vicinal.node._arrays.references import is_reference, load_arrays
from vicinal.node._user_code.classes import OBJECT_TAG, find_name
from vicinal.node._user_code.data_limits import TOO_DEEP, describe_excess
from vicinal.node._user_code.divergence import has_infinity
from vicinal.node._user_code.instances import MODEL_KEY, UnreadableInstance, rebuild, take_apart
from vicinal.node._user_code.nodes import (
    KEYS_TAG,
    SET_TYPES,
    key_from_json,
    key_to_json,
    name_set_type,
    sort_members,
)

TUPLE_TAG = "vicinal:tuple"
_INFINITY_TAG = "vicinal:infinity"
_INTEGER_TAG = "vicinal:integer"
_GRAPH_TAG = "vicinal:graph"
_SCALAR_TYPES = frozenset({float, int, str, bool, type(None)})
# Python writes no integer of more than 4,300 digits as a decimal, and so not as JSON.
_JSON_INTEGER_LIMIT = 10**4300
_MAX_FLOAT_BITS = 1023  # tables and checks read a result's numbers as floats


def name_keys(keys: Collection[Any]) -> list[str]:
    """Return a different text for each key, also for 1 and "1"."""
    names = [str(key) if type(key) in _SCALAR_TYPES else _name_key(key) for key in keys]
    return names if len(set(names)) == len(names) else [repr(key) for key in keys]


def _name_key(key: Any) -> str:
    if isinstance(key, frozenset):
        return f"{{{', '.join(sorted(map(_name_key, key)))}}}"
    return str(key_from_json(key_to_json(key)))


@dataclass(frozen=True)
class _ExactKey:
    """A key inside a declared instance, which keeps its type where another date or UUID would become text."""

    key: Any

    def __str__(self) -> str:
        return _name_key(self.key)

    def __repr__(self) -> str:
        return repr(self.key)


def _tag_objects(value: Any) -> Any:
    """Return a declared instance with a tagged dict for itself, and for each part that JSON would change."""
    if type(value) in (list, tuple):
        return type(value)(map(_tag_objects, value))
    if type(value) is dict:
        keys = [
            key if type(key) in _SCALAR_TYPES or isinstance(key, np.generic) else _ExactKey(key)
            for key in value
        ]
        return dict(zip(keys, map(_tag_objects, value.values()), strict=True))
    if type(value) in _SCALAR_TYPES or isinstance(value, np.ndarray | np.generic):
        return value
    return {OBJECT_TAG: _tag_objects([*take_apart(value)])}


def _pack_key(key: Any) -> Any:
    if type(key) is _ExactKey:
        if type(key.key) is tuple:
            return [_pack_key(part if isinstance(part, np.generic) else _ExactKey(part)) for part in key.key]
        return pack_input(_tag_objects(key.key))
    if find_name(type(key)):
        return pack_input(key)
    if isinstance(key, tuple):
        return [*map(_pack_key, key)]
    return pack_input(key) if isinstance(key, frozenset) or has_infinity(key) else key_to_json(key)


def _unpack_key(key: Any) -> Any:
    return tuple(map(_unpack_key, key)) if isinstance(key, list | tuple) else unpack_input(key)


def is_json_data(value: object) -> bool:
    """Return whether JSON can hold a value."""
    try:
        json.dumps(value, allow_nan=False)
    except TypeError, ValueError:
        return False
    return True


def _becomes_list(value: object) -> bool:
    """Return whether a value is an array that no array's file holds, such as one of text."""
    return isinstance(value, np.ndarray) and (value.dtype.kind not in "biuf" or hasattr(value, "mask"))


def pack_input(value: Any) -> Any:
    """Return an input whose tuples, keys, sets, graphs and numbers survive JSON. Packing it again changes
    nothing. Other keys become text, and arrays of other things than numbers lists.
    """
    if find_name(type(value)):
        value = _tag_objects(value)
    if isinstance(value, (float, np.floating)):
        return {_INFINITY_TAG: str(value)} if math.isinf(value) else value
    if type(value) is int:
        return value if abs(value) < _JSON_INTEGER_LIMIT else {_INTEGER_TAG: hex(value)}
    if isinstance(value, list | tuple):
        items = [*value] if are_plain_scalars(value) else [*map(pack_input, value)]
        return {TUPLE_TAG: items} if isinstance(value, tuple) else items
    if isinstance(value, Mapping):
        items = [*map(pack_input, value.values())]
        if all(isinstance(key, str) and not find_name(type(key)) for key in value):
            return dict(zip(value, items, strict=True))
        names = name_keys(value)
        return {**dict(zip(names, items, strict=True)), KEYS_TAG: _pair_keys(names, value)}
    if isinstance(value, set | frozenset):
        return {name_set_type(value): sort_members([*map(pack_input, value)])}
    if hasattr(type(value), "is_multigraph"):
        edges = value.edges(keys=True, data=True) if value.is_multigraph() else value.edges(data=True)
        kind = f"{'Multi' if value.is_multigraph() else ''}{'Di' if value.is_directed() else ''}Graph"
        return {_GRAPH_TAG: pack_input([kind, value.graph, [*value.nodes(data=True)], [*edges]])}
    return pack_input(value.tolist()) if _becomes_list(value) else value


def are_plain_scalars(items: Any) -> bool:
    """Return True if a quick test shows that the items are all finite numbers, or all text."""
    kinds = set(map(type, items))
    try:
        return math.isfinite(sum(map(abs, items))) if kinds <= {float, int, bool} else kinds == {str}
    except OverflowError:
        return False


def _pair_keys(names: list[str], keys: Mapping[Any, Any]) -> list[list[Any]]:
    pairs = [
        [name, key if type(key) is int else _pack_key(key)] for name, key in zip(names, keys, strict=True)
    ]
    return (
        pairs if is_json_data(pairs) else [[name, key if is_json_data(key) else name] for name, key in pairs]
    )


def _build_graph(parts: list[Any]) -> Any:
    import networkx as nx

    kind, attributes, nodes, edges = parts
    graph = {x.__name__: x for x in (nx.Graph, nx.DiGraph, nx.MultiGraph, nx.MultiDiGraph)}[kind]()
    graph.graph.update(attributes)
    graph.update(nodes=nodes, edges=edges)
    return graph


BUILDERS: dict[str, Callable[[Any], Any]] = {
    TUPLE_TAG: tuple,
    _INFINITY_TAG: float,
    _INTEGER_TAG: lambda digits: int(digits, 16),
    _GRAPH_TAG: _build_graph,
    OBJECT_TAG: lambda parts: rebuild(*parts),
    **SET_TYPES,
}


def find_tag(table: Mapping[str, Any]) -> str | None:
    """Return the tag of a packed value that is no dict, and None for a dict."""
    first = next(iter(table), None)
    # Version 0.11 stored the overrides of a tuple's entries beside its tag.
    return first if first in BUILDERS else TUPLE_TAG if TUPLE_TAG in table else None


def open_tuple(value: Any) -> Any:
    """Return the list inside a packed tuple, and any other value as it is."""
    return value.get(TUPLE_TAG, value) if isinstance(value, dict) else value


def strip_tags(value: Any) -> Any:
    """Return packed data for display, as plain lists and dicts."""
    if isinstance(value, list):
        return [*map(strip_tags, value)]
    if not isinstance(value, dict):
        return value
    tag = find_tag(value)
    if tag is None:
        return {
            name: strip_tags(item) for name, item in value.items() if not str(name).startswith("vicinal:")
        }
    if tag == _INFINITY_TAG:
        return unpack_input(value)
    return str(unpack_input(value)) if tag == _GRAPH_TAG else strip_tags(value[tag])


def add_key(table: dict[str, Any], name: str) -> None:
    """Let a new name in a packed dict stand for the number or tuple that it spells, if no key is text."""
    pairs = table.get(KEYS_TAG)
    if pairs and name not in table and not any(isinstance(key, str) for _, key in pairs):
        with contextlib.suppress(ValueError, TypeError, SyntaxError):  # it spells none, and stays text
            if isinstance(key := ast.literal_eval(name), int | float | tuple):
                pairs.append([name, _pack_key(key)])


def unpack_input(value: Any, *, with_arrays: bool = False) -> Any:
    """Undo ``pack_input``, in a copy. With ``with_arrays``, also do the work of ``load_arrays``."""
    if isinstance(value, list | tuple):
        if _SCALAR_TYPES.issuperset(map(type, value)):
            return [*value]
        return [unpack_input(item, with_arrays=with_arrays) for item in value]
    if type(value) is not dict:
        return value
    if with_arrays and is_reference(value):
        return load_arrays(value)
    if tag := find_tag(value):
        return BUILDERS[tag](unpack_input(value[tag], with_arrays=with_arrays or tag == OBJECT_TAG))
    entries = dict(value)
    keys = entries.pop(KEYS_TAG, ())
    if not _SCALAR_TYPES.issuperset(map(type, entries.values())):
        entries = {name: unpack_input(item, with_arrays=with_arrays) for name, item in entries.items()}
    keyed = {key if type(key) is int else _unpack_key(key): entries.pop(name) for name, key in keys}
    return keyed | entries


def split_result(value: Any, subject: str) -> tuple[Any, Any]:
    """Do as ``split_types``, or raise a ``ValueError`` that starts with ``subject`` if it is past a limit."""
    if problem := describe_excess(value):
        raise ValueError(f"{subject} {problem}")
    try:
        return split_types(value)
    except RecursionError:
        raise ValueError(f"{subject} {TOO_DEEP}") from None


def require_reportable(types: Any, value: object, subject: str) -> None:
    """Raise ``ValueError`` unless a report can hold these types. A ``Simulation`` needs no report."""
    if types is None:
        return
    if problem := describe_excess(types):
        raise ValueError(f"{subject} {problem}")
    if not is_json_data(types):
        expected = "keys that are text, numbers, or tuples or frozensets of those"
        raise ValueError(f"{subject} is {value!r:.200}; expected {expected}")


def split_types(value: Any, *, with_arrays: bool = False, with_sets: bool = False) -> tuple[Any, Any]:
    """Return a result with text for its keys, and its types: [kind, details], or None if JSON loses nothing.

    Sets become lists and dataclasses dicts. Infinity becomes "inf" or "-inf".

    Args:
        with_arrays: whether the arrays will become lists, so that the types must describe them.
        with_sets: whether the types say which lists were sets.
    """
    if isinstance(value, (float, np.floating)):
        return (str(value), ["infinity", None]) if math.isinf(value) else (value, None)
    if type(value) in _SCALAR_TYPES:
        is_huge = type(value) is int and value.bit_length() > _MAX_FLOAT_BITS
        return (hex(value), ["integer", None]) if is_huge else (value, None)
    if find_name(type(value)):
        value = _tag_objects(value)
    if type(value) is dict and OBJECT_TAG in value:
        return _split_instance(*value[OBJECT_TAG], with_arrays=with_arrays)
    if isinstance(value, np.ndarray):
        return _split_array(value, with_arrays)
    value = _open_series_or_dataclass(value)
    if isinstance(value, Mapping):
        return _split_mapping(value, with_arrays, with_sets)
    kind = "tuple" if isinstance(value, tuple) else "list"
    if isinstance(value, set | frozenset):
        if with_sets:
            kind = "set" if isinstance(value, set) else "frozenset"
        value = _sort_returned_set(value)
    if not isinstance(value, list | tuple | deque):
        return value, None
    parts = [split_types(item, with_arrays=with_arrays, with_sets=with_sets) for item in value]
    return _join_items(kind, parts)


def _open_series_or_dataclass(value: Any) -> Any:
    """Return a Series with infinity as a list, a dataclass as a dict, and anything else as it is."""
    if hasattr(value, "iloc") and value.ndim == 1 and has_infinity(value.to_numpy()):
        value = value.tolist()
    if is_dataclass(value):
        value = {field.name: getattr(value, field.name) for field in fields(value)}
    return value


def _join_items(kind: str, parts: list[tuple[Any, Any]]) -> tuple[Any, Any]:
    """Return a sequence and its types, given each item and its types."""
    details = [types for _, types in parts] if any(types for _, types in parts) else None
    return [plain for plain, _ in parts], [kind, details] if details or kind != "list" else None


def _split_instance(name: str, content: Any, *, with_arrays: bool) -> tuple[Any, Any]:
    # Which fields of a model are unset belongs to its types, since no table or comparison should see it.
    model = content.pop(MODEL_KEY, None) if type(content) is dict else None
    plain, types = split_types(content, with_arrays=with_arrays)
    return plain, ["object", [name, types, key_to_json(model)]]


def _sort_returned_set(members: Collection[Any]) -> list[Any]:
    """Do as ``sort_members``, but compare inner sets as sorted lists. ``<`` would only test for inclusion."""
    try:
        return sorted(members, key=_sort_inner_sets)
    except TypeError:
        return sorted(members, key=lambda member: repr(_sort_inner_sets(member)))


def _sort_inner_sets(member: Any) -> Any:
    if isinstance(member, frozenset):
        return sort_members([*map(_sort_inner_sets, member)])
    return tuple(map(_sort_inner_sets, member)) if type(member) is tuple else member


def _split_array(array: Any, with_arrays: bool) -> tuple[Any, Any]:
    layout = [array.dtype.str, [*array.shape]]
    if has_infinity(array):
        return split_types(array.tolist())[0], ["infinite array", layout]
    if with_arrays:
        return array, ["array", layout]
    return split_types(array.tolist()) if _becomes_list(array) else (array, None)


def _split_mapping(value: Mapping[Any, Any], with_arrays: bool, with_sets: bool) -> tuple[Any, Any]:
    plain, details = {}, []
    for name, (key, item) in zip(name_keys(value), value.items(), strict=True):
        plain[name], types = split_types(item, with_arrays=with_arrays, with_sets=with_sets)
        details.append([name, key if type(key) in (int, str) else _pack_key(key), types])
    loses_nothing = all(name == key and types is None for name, key, types in details)
    return plain, None if loses_nothing else ["dict", details]


def holds_infinity(types: Any) -> bool:
    """Return whether the result with these types holds infinity."""
    kind, details = types or (None, ())
    if kind == "object":
        return holds_infinity(types[1][1])
    if kind == "dict":
        return any(holds_infinity(inner) for _, _, inner in details if inner)
    if kind in ("list", "tuple", "set", "frozenset"):
        return any(map(holds_infinity, details or ()))
    return kind in ("infinity", "infinite array")


def restore_types(plain: Any, types: Any) -> Any:
    """Undo ``split_types``."""
    if types is None:
        return plain
    kind, details = types
    if kind in ("infinity", "integer"):
        return float(plain) if kind == "infinity" else int(plain, 16)
    if kind in ("array", "infinite array"):
        dtype, shape = details
        return np.array(plain, dtype).reshape(shape)
    try:
        if kind == "object":
            name, inner, model = details
            content = restore_types(plain, inner)
            return rebuild(name, {**content, MODEL_KEY: model} if model else content)
        if kind == "dict":
            return {_unpack_key(key): restore_types(plain[name], inner) for name, key, inner in details}
    except UnreadableInstance:  # a stored run opens also if its classes are gone or have changed
        return plain
    items = list(plain if details is None else map(restore_types, plain, details))
    if kind in ("set", "frozenset"):
        with contextlib.suppress(TypeError):  # members that have become dicts stay in a list
            return set(items) if kind == "set" else frozenset(items)
    return tuple(items) if kind == "tuple" else items
