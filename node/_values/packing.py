"""Put any value into the tuples, dicts, scalars and arrays that MessagePack carries, and get it back.

A list travels as (``LIST_TAG``, *items), and a set as (its tag, members). A dict with other keys than text is
(``KEYS_TAG``, keys, values, whether these hold more tags). Any other type is (``OBJECT_TAG``, name, content,
*details), and so is a tuple that begins like one of these forms. Messages, stores and histories use this.
"""

from collections.abc import Callable
from copy import deepcopy
from functools import partial
from itertools import chain
from operator import is_not
from typing import Any

from numpy import float64, generic, ndarray

from vicinal.broker import codec
from vicinal.broker._arrays import FLOAT64, has_portable_type
from vicinal.node._user_code.classes import OBJECT_TAG
from vicinal.node._values.instances import (
    Door,
    UnreadableInstance,
    encode_parts,
    is_hashable,
    locate_refusal,
    rebuild,
)
from vicinal.node._values.oversize import (
    FEW_ITEMS,
    NUMBER_TYPES,
    SHORT_TEXT,
    is_short_table,
    refuse_oversize,
)
from vicinal.node._values.standard_types import UnsupportedValue, require_type, sort_members

KEYS_TAG = "vicinal:keys"
# In rounds, this precedes a body that holds such a tuple, so that receivers need not search the others.
BODY_TAG = "vicinal:body"
LIST_TAG = "vicinal:list"  # without ``BODY_TAG`` before it, the list holds only scalars
SET_TYPES = {"vicinal:set": set, "vicinal:frozenset": frozenset}
TAGS = frozenset({KEYS_TAG, BODY_TAG, LIST_TAG, OBJECT_TAG, *SET_TYPES})
_BODY_TAGS = (BODY_TAG, KEYS_TAG, LIST_TAG)  # with which a packed body can begin
_LEAVES = frozenset({float, int, str, bytes, bool, type(None), float64})
_are_scalars = _LEAVES.issuperset
_are_numbers = NUMBER_TYPES.issuperset
_are_texts = frozenset({str, bytes}).issuperset
_TUPLE = {tuple}
_SMALL_DEPTH = 2
_CONTAINERS = (tuple, dict, list)


def pack_within(body: Any, wire: codec.WireFormat, door: Door = "message") -> Any:
    """Do as ``pack``, but first refuse a body that is far too large for the format."""
    kind = type(body)
    if kind in NUMBER_TYPES or (kind is str and len(body) <= SHORT_TEXT):
        return body
    if kind is ndarray and body.nbytes <= wire.size_limit and _is_carried(body):
        return body
    if kind in _CONTAINERS and (packed := _pack_small(body, _SMALL_DEPTH)) is not None:
        return packed
    refuse_oversize(body, wire)
    return pack(body, door)


def _is_carried(numbers: Any) -> bool:
    """Return whether the codec takes a NumPy array or scalar as it is."""
    return numbers.dtype is FLOAT64 or has_portable_type(numbers)


def _pack_small(body: Any, depth: int) -> Any:
    """Pack a tuple, list or dict whose shape shows that it is small, or return None. Most messages are."""
    kind = type(body)
    if kind is tuple and body and type(body[0]) is str and body[0] in TAGS:
        return None
    if len(body) > FEW_ITEMS:
        if kind is dict or not (depth and is_short_table(body)):
            return None
        return body if kind is tuple else (LIST_TAG, *body)
    if kind is tuple:
        for item in body:
            if type(item) not in NUMBER_TYPES and (type(item) is not str or len(item) > SHORT_TEXT):
                break
        else:
            return body
    items = []
    is_changed = False
    for item in body.values() if kind is dict else body:
        item_kind = type(item)
        if item_kind in NUMBER_TYPES or (item_kind is str and len(item) <= SHORT_TEXT):
            items.append(item)
        elif depth and item_kind in _CONTAINERS and (packed := _pack_small(item, depth - 1)) is not None:
            items.append(packed)
            is_changed = is_changed or packed is not item
        elif item_kind is ndarray and item.nbytes <= SHORT_TEXT and _is_carried(item):
            items.append(item)
        else:
            return None
    if kind is tuple:
        return tuple(items) if is_changed else body
    if kind is list:
        return (LIST_TAG, *items)
    if _are_texts(map(type, body)):
        return dict(zip(body, items, strict=True)) if is_changed else body
    return (KEYS_TAG, tuple(body), tuple(items), is_changed) if _are_scalars(map(type, body)) else None


def pack(value: Any, door: Door) -> Any:
    """Return a form of a value that survives the codec. It shares each part that needs no change.

    Raises:
        TypeError: naming a part that cannot travel, and its place.
        ValueError: if the value contains itself.
    """
    try:
        return _pack(door, value)
    except UnsupportedValue as error:
        raise TypeError(str(locate_refusal(error, value))) from None
    except RecursionError:
        raise ValueError(f"the message has values nested deeper than {codec.NEST_LIMIT}") from None


def _pack(door: Door, value: Any) -> Any:
    kind = type(value)
    if kind in _LEAVES:
        return value
    if kind is tuple and not (value and type(value[0]) is str and value[0] in TAGS):
        return _pack_each(door, value)
    if kind is list:
        return (LIST_TAG, *_pack_each(door, value))
    if kind is dict:
        return _pack_dict(door, value)
    if kind is set or kind is frozenset:
        return (f"vicinal:{kind.__name__}", _pack_keys(door, tuple(sort_members(value))))
    if (kind is ndarray or isinstance(value, generic)) and _is_carried(value):
        return value
    return encode_parts(value, door, partial(_pack_parts, door))


def _pack_parts(door: Door, name: str | None, *parts: Any) -> Any:
    if name is None:
        return _pack(door, parts[0])
    return (OBJECT_TAG, name, *[_pack(door, part) for part in parts])


def _pack_each(door: Door, items: Any) -> Any:
    """Return the packed items as a tuple, or ``items`` itself if none has changed."""
    if _are_scalars(map(type, items)):
        return items
    if set(map(type, items)) == _TUPLE and _are_numbers(map(type, chain.from_iterable(items))):
        return items
    packed = [item if type(item) in _LEAVES else _pack(door, item) for item in items]
    return tuple(packed) if any(map(is_not, packed, items)) else items


def _pack_keys(door: Door, keys: Any) -> Any:
    """Do as ``_pack_each``, and refuse a key or a member of a set that would arrive without a hash."""
    packed = _pack_each(door, keys)
    for key, form in zip(keys, packed, strict=True) if packed is not keys else ():
        is_instance = type(form) is tuple and form[:1] == (OBJECT_TAG,)
        if not (is_instance or is_hashable(form) or is_hashable(unpack(form))):
            raise UnsupportedValue(key, "it would arrive as a dict, which can be neither a key nor in a set")
    return packed


def _pack_dict(door: Door, table: dict[Any, Any]) -> Any:
    values = table.values()
    packed = _pack_each(door, values)
    if _are_texts(map(type, table)):
        return table if packed is values else dict(zip(table, packed, strict=True))
    keys = _pack_keys(door, table)
    return (KEYS_TAG, tuple(keys), tuple(packed), packed is not values or keys is not table)


def unpack(packed: Any, build: Callable[..., Any] = rebuild) -> Any:
    """Undo ``pack``, or raise ``UnreadableInstance``. Of the mutable parts, only arrays stay shared.

    Args:
        build: returns a value, given the parts of ``take_apart``.
    """
    try:
        return _unpack(packed, build)
    except UnreadableInstance:
        raise
    except (TypeError, ValueError) as error:
        raise UnreadableInstance(f"got {packed!r:.100}, which is no packed value: {error!s:.200}") from None


def _unpack(packed: Any, build: Callable[..., Any]) -> Any:
    if type(packed) is dict:
        return {key: item if type(item) in _LEAVES else _unpack(item, build) for key, item in packed.items()}
    if type(packed) is not tuple or not packed:
        return packed
    tag = packed[0] if type(packed[0]) is str else None
    if tag not in TAGS:
        return packed if _are_scalars(map(type, packed)) else tuple(_unpack_each(packed, build))
    if tag == LIST_TAG:
        return _unpack_each(packed[1:], build)
    if tag == KEYS_TAG:
        _, keys, items, is_nested = packed
        if is_nested:
            keys = _unpack_each(keys, build)
            items = _unpack_each(items, build)
        return dict(zip(keys, items))  # noqa: B905 (slow)
    if tag == OBJECT_TAG:
        return build(*_unpack_each(packed[1:], build))
    tag, members = packed
    return build(tag.removeprefix("vicinal:"), tuple(_unpack_each(require_type(members, tuple), build)))


def _unpack_each(items: Any, build: Callable[..., Any]) -> list[Any]:
    return [item if type(item) in _LEAVES else _unpack(item, build) for item in items]


def copy_value(value: Any) -> Any:
    """Return a value as another process would get it, or a deep copy of one that only a simulation takes."""
    if type(value) in _LEAVES or (type(value) is tuple and _are_scalars(map(type, value))):
        return value
    try:
        return unpack(deepcopy(pack(value, "store")))
    except TypeError, ValueError:
        return deepcopy(value)


def mark_body(body: Any, packed: Any) -> Any:
    """Return the packed form of a body in rounds, with a tag in front if its receivers must unpack it."""
    if packed is body or type(packed) not in (tuple, dict) or (type(body) is dict and type(packed) is tuple):
        return packed
    return (BODY_TAG, packed)


def pack_snapshot(state: Any) -> Any:
    """Return the form that ``unpack_body`` undoes. A state that has none stays, and the driver skips it."""
    try:
        return mark_body(state, pack(state, "store"))
    except TypeError, ValueError:
        return state


def unpack_body(body: Any) -> Any:
    """Undo ``pack`` and ``mark_body``."""
    if type(body) is not tuple or not body or type(body[0]) is not str:
        return body
    if body[0] == BODY_TAG:
        return unpack(body[1])
    if body[0] == LIST_TAG:
        return open_flat_list(body)
    return unpack(body) if body[0] == KEYS_TAG else body


def open_flat_list(body: tuple[Any, ...]) -> list[Any]:
    """Do as ``unpack_body`` for a body that begins with ``LIST_TAG``."""
    items = [*body]
    del items[0]
    return items


def measure_tags(body: Any) -> int:
    """Return the bytes that tags add to a packed body, beyond the maps and arrays that hold its items."""
    is_packed = type(body) is tuple and body and type(body[0]) is str and body[0] in _BODY_TAGS
    if not is_packed:
        return 0
    return _measure_list_tag(body) if body[0] == LIST_TAG else _measure_tags_in(body)


def _measure_list_tag(packed: tuple[Any, ...]) -> int:
    longer_header = 2 if len(packed) in (1 << 4, 1 << 16) else 0  # the tag is one more item
    return len(LIST_TAG) + 1 + longer_header


def _measure_tags_in(part: Any) -> int:
    if type(part) is dict:
        return sum(map(_measure_tags_in, part.values()))
    if type(part) is not tuple or not part:
        return 0
    # In MessagePack, the tuple around a tag, the tag's length and a bool take one byte each.
    tag = part[0] if type(part[0]) is str else ""
    if tag == KEYS_TAG:
        count = len(part[1])
        second_header = 1 if count < 1 << 4 else 3 if count < 1 << 16 else 5
        inner = sum(map(_measure_tags_in, (*part[1], *part[2]))) if part[3] else 0
        return len(tag) + 3 + second_header + inner
    if tag == OBJECT_TAG:
        texts = [text for text in (tag, part[1], *part[3:]) if type(text) is str]
        return len(codec.pack(texts)) + sum(map(_measure_tags_in, part[2:]))
    if tag == BODY_TAG or tag in SET_TYPES:
        return len(tag) + 2 + _measure_tags_in(part[1])
    own = _measure_list_tag(part) if tag == LIST_TAG else 0
    return own if _are_scalars(map(type, part)) else own + sum(map(_measure_tags_in, part))
