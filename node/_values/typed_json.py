"""Keep the types of a user's inputs in a scenario, which is stored as JSON.

To *pack* an input is to add tags for what JSON would lose, so that ``(1, 2)`` becomes
``{"vicinal:tuple": [1, 2]}``. Unlike in a message, lists and dicts stay as they are, so that users can read
the stored scenario, and an override can name one entry.
"""

import ast
import contextlib
import json
import math
import os
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

import numpy as np

from vicinal.broker._arrays import has_portable_type
from vicinal.node._arrays.references import KEY as ARRAY_KEY
from vicinal.node._arrays.references import is_array, is_reference, load_arrays
from vicinal.node._user_code.classes import OBJECT_TAG, find_name, name_own_classes
from vicinal.node._user_code.records import is_record
from vicinal.node._values.conversions import report_conversion
from vicinal.node._values.instances import (
    KNOWN_TYPES,
    Purpose,
    UnreadableInstance,
    describe_loss,
    encode_parts,
    locate_refusal,
    rebuild,
    show_plain,
)
from vicinal.node._values.library_types import EDITED_ENTRIES, build_graph, has_only_positions
from vicinal.node._values.nodes import key_from_json, key_to_json
from vicinal.node._values.standard_types import UnsupportedValue, sort_members
from vicinal.node._values.tags import KEYS_TAG, SET_TYPES

TUPLE_TAG = "vicinal:tuple"
_INFINITY_TAG = "vicinal:infinity"  # also for NaN
_INTEGER_TAG = "vicinal:integer"
_GRAPH_TAG = "vicinal:graph"  # up to version 0.21
PACKED_NAN = {_INFINITY_TAG: "nan"}
JSON_SCALARS = frozenset({float, int, str, bool, type(None)})
# Python writes no integer of more than 4,300 digits as a decimal, and so not as JSON.
_JSON_INTEGER_LIMIT = 10**4300
# A frame has an array for each column, and a file for each short one would be wasteful.
_MAX_INLINE_BYTES = 1 << 12


def name_keys(keys: Collection[Any]) -> list[str]:
    """Return a different text for each key, also for 1 and "1"."""
    names = [str(key) if type(key) in JSON_SCALARS else _name_key(key) for key in keys]
    if len(set(names)) < len(names):
        names = [repr(key) for key in keys]
    return names if len(set(names)) == len(names) else [f"{name} {k}" for k, name in enumerate(names)]


def _name_key(key: Any) -> str:
    if isinstance(key, np.datetime64 | np.timedelta64):
        return str(key)
    if isinstance(key, frozenset):
        return f"{{{', '.join(sorted(map(_name_key, key)))}}}"
    return str(key_from_json(key_to_json(key)))


def unpack_key(key: Any) -> Any:
    """Undo ``pack_key``."""
    return tuple(map(unpack_key, key)) if isinstance(key, list | tuple) else unpack_input(key)


def is_json_data(value: object) -> bool:
    """Return whether JSON can hold a value."""
    try:
        json.dumps(value, allow_nan=False)
    except TypeError, ValueError:
        return False
    return True


def stays_array(value: Any) -> bool:
    """Return whether a value is an array of numbers or a tensor. Those are not packed, but go to a file."""
    if isinstance(value, np.ndarray):
        return type(value) is np.ndarray and has_portable_type(value)
    return is_array(value)


def pack_input(value: Any, *, may_be_packed: bool = True) -> Any:
    """Return an input as JSON data with tags.

    Arrays of numbers stay as they are. So does a part that cannot be packed, which ``find_refusal`` explains.

    Args:
        may_be_packed: whether parts of it may have been packed before, which then stay as they are.
            Otherwise a dict that looks like such a part is data.
    """
    return _InputPacker(may_be_packed=may_be_packed, leaves_unsupported=True).pack(value)


def pack_key_of_store(key: Any) -> Any:
    """Like ``pack_input``, for a key of an agent's store, whose class may be local to that agent."""
    return _InputPacker("store", inline_bytes=math.inf).pack(key)


def find_refusal(value: object) -> UnsupportedValue | None:
    """Return why ``pack_input`` has left a value as it is, or None if it is no such value."""
    if isinstance(value, UnsupportedValue):
        return value
    try:
        _InputPacker().pack(value)
    except UnsupportedValue as error:
        return locate_refusal(error, value)
    return None


@dataclass(frozen=True)
class _InputPacker:
    """The settings of ``pack_input``. An array of at most ``inline_bytes`` is packed too."""

    purpose: Purpose = "input"
    may_be_packed: bool = False
    leaves_unsupported: bool = False
    inline_bytes: float = -1

    def pack(self, value: Any) -> Any:
        kind = type(value)
        if kind is float:
            return value if math.isfinite(value) else {_INFINITY_TAG: str(value)}
        if kind is int:
            return value if abs(value) < _JSON_INTEGER_LIMIT else {_INTEGER_TAG: hex(value)}
        if kind in JSON_SCALARS:
            return value
        if kind is list or kind is tuple:
            items = [*value] if are_plain_scalars(value) else [*map(self.pack, value)]
            return {TUPLE_TAG: items} if kind is tuple else items
        if kind is dict and (self.may_be_packed or _RESERVED_KEYS.isdisjoint(value)):
            return self._pack_dict(value)
        if kind is set or kind is frozenset:
            return {f"vicinal:{kind.__name__}": [*map(self.pack, sort_members(value))]}
        if isinstance(value, np.generic) and has_portable_type(value):
            return self.pack(value.item())
        if stays_array(value) and not (kind is np.ndarray and value.nbytes <= self.inline_bytes):
            return value
        return self._pack_object(value)

    def pack_key(self, key: Any) -> Any:
        """Like ``pack``, but a tuple becomes a plain list. That is unambiguous, since no key is a list."""
        return [*map(self.pack_key, key)] if type(key) is tuple else self.pack(key)

    def _pack_dict(self, table: dict[Any, Any]) -> Any:
        if self.leaves_unsupported and isinstance(table.get(ARRAY_KEY), str | os.PathLike):
            return {**table}  # it names an array's file
        items = [*map(self.pack, table.values())]
        if all(type(key) is str for key in table):
            return dict(zip(table, items, strict=True))
        names = name_keys(table)
        pairs = [[name, self.pack_key(key)] for name, key in zip(names, table, strict=True)]
        return {**dict(zip(names, items, strict=True)), KEYS_TAG: pairs}

    def _pack_object(self, value: Any) -> Any:
        if self.purpose == "input" and not find_name(type(value)):
            # An input exists before the agents, so even a local class is known to all.
            name_own_classes([type(value)])
        try:
            return encode_parts(value, self.purpose, partial(self._pack_parts, type(value)))
        except UnsupportedValue as error:
            if not self.leaves_unsupported:
                raise
            # A scenario would silently turn such a value into a list or a dict, so return the error instead.
            is_convertible = isinstance(value, Mapping | Sequence) or hasattr(value, "tolist")
            return locate_refusal(error, value) if is_convertible else value

    def _pack_parts(self, cls: type, name: str | None, content: Any, *details: Any) -> Any:
        if name is None:
            return self.pack(content)
        is_shown_otherwise = name in KNOWN_TYPES and KNOWN_TYPES[name].show is not None
        inline_bytes = max(self.inline_bytes, _MAX_INLINE_BYTES if is_shown_otherwise else -1)
        packer = _InputPacker(self.purpose, inline_bytes=inline_bytes)
        packed = packer.pack(content)
        packed_details = packer.pack_details(cls, details)
        return packed if packed_details is None else {OBJECT_TAG: [name, packed, *packed_details]}

    def pack_details(self, cls: type, details: tuple[Any, ...]) -> list[Any] | None:
        """Pack the details of an instance.

        Return None if that fails for a record in a result, which then becomes the dict of its fields.
        """
        try:
            return [*map(self.pack, details)]
        except UnsupportedValue as error:
            if self.purpose != "result" or not is_record(cls):
                raise
            report_conversion(cls, "a dict", describe_loss(error))
            return None


RESULT_PACKER = _InputPacker("result", inline_bytes=math.inf)


def are_plain_scalars(items: Any) -> bool:
    """Return True if a quick test shows that the items are all finite numbers, or all text."""
    kinds = set(map(type, items))
    try:
        return math.isfinite(sum(map(abs, items))) if kinds <= {float, int, bool} else kinds == {str}
    except OverflowError:
        return False


BUILDERS: dict[str, Callable[[Any], Any]] = {
    TUPLE_TAG: tuple,
    _INFINITY_TAG: float,
    _INTEGER_TAG: lambda digits: int(digits, 16),
    _GRAPH_TAG: build_graph,
    OBJECT_TAG: lambda parts: rebuild(*parts),
    **SET_TYPES,
}
_RESERVED_KEYS = frozenset({*BUILDERS, KEYS_TAG, "vicinal:none"})  # the last is None on a command line


def find_tag(table: Mapping[str, Any]) -> str | None:
    """Return the tag of a packed value, or None if it stands for an ordinary dict."""
    first = next(iter(table), None)
    # Version 0.11 stored the overrides of a tuple's entries beside its tag.
    return first if first in BUILDERS else TUPLE_TAG if TUPLE_TAG in table else None


def open_tuple(value: Any) -> Any:
    """Return the list or dict inside a packed tuple, collection or instance, and any other value as it is."""
    match value:
        case {"vicinal:object": [str(name), list() | dict() as content, *_]} if _has_entries(name):
            return open_tuple(content)
        case {"vicinal:tuple": items}:
            return items
    return value


def _has_entries(name: str) -> bool:
    """Return whether the content of a class or a known type consists of the value's own entries."""
    is_collection = name.startswith("collections.") or name == EDITED_ENTRIES
    return name not in KNOWN_TYPES or (is_collection and not KNOWN_TYPES[name].show)


def list_entries(value: Any) -> Any:
    """Like ``open_tuple``, but also return a packed range, Series or array of text as a list."""
    match value:
        case {"vicinal:object": [str(name), *_]} if name in KNOWN_TYPES and KNOWN_TYPES[name].show:
            return pack_input(show_plain(unpack_input(value)))
    return open_tuple(value)


def make_entries_editable(value: Any) -> Any:
    """Return a packed range, Series or array of text in a form that ``open_tuple`` opens.

    Any other value stays as it is. So does a Series whose labels could be taken for positions.
    """
    match value:
        case {"vicinal:object": ["range" | "numpy.ndarray" | "pandas.Series", *_]}:
            if has_only_positions(unpack_input(value)):
                return {OBJECT_TAG: [EDITED_ENTRIES, list_entries(value), value]}
    return value


def list_packed_names(packed: object) -> Iterator[str]:
    """Yield the name of each class and known type in packed inputs."""
    if isinstance(packed, Mapping):
        if OBJECT_TAG in packed:
            yield packed[OBJECT_TAG][0]
        packed = list(packed.values())
    if isinstance(packed, list | tuple) and not are_plain_scalars(packed):
        for part in packed:
            yield from list_packed_names(part)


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
    if tag == OBJECT_TAG:
        return _show_object(value)
    return str(unpack_input(value)) if tag == _GRAPH_TAG else strip_tags(value[tag])


def _show_object(packed: dict[str, Any]) -> Any:
    name, content, *details = packed[OBJECT_TAG]
    if name not in KNOWN_TYPES:
        equals_content = details and type(details[0]) is str  # as a NamedTuple or an IntEnum does
        return strip_tags(content if equals_content else [name, content])
    if KNOWN_TYPES[name].show is None or isinstance(content, str):
        return strip_tags(content)
    try:
        value = unpack_input(packed)
    except UnreadableInstance:  # its arrays are in files, or its package is missing
        return name
    return str(value) if name.startswith("networkx.") else strip_tags(pack_input(show_plain(value)))


def add_key(table: dict[str, Any], name: str) -> None:
    """Prepare a new entry of a packed dict whose keys are not strings, as an override adds one.

    If the name is the text of a number or a tuple, such as "3", that value becomes the entry's key.
    """
    pairs = table.get(KEYS_TAG)
    if pairs and name not in table and not any(isinstance(key, str) for _, key in pairs):
        with contextlib.suppress(ValueError, TypeError, SyntaxError):  # it spells none, and stays text
            if isinstance(key := ast.literal_eval(name), int | float | tuple):
                pairs.append([name, _InputPacker().pack_key(key)])


def unpack_input(value: Any, *, with_arrays: bool = False) -> Any:
    """Undo ``pack_input``, in a copy. With ``with_arrays``, also do the work of ``load_arrays``."""
    if isinstance(value, list | tuple):
        if JSON_SCALARS.issuperset(map(type, value)):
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
    if not JSON_SCALARS.issuperset(map(type, entries.values())):
        entries = {name: unpack_input(item, with_arrays=with_arrays) for name, item in entries.items()}
    keyed = {key if type(key) is int else unpack_key(key): entries.pop(name) for name, key in keys}
    return keyed | entries
