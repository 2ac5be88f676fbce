"""Refuse a value that is far too large for a message or a record, before anything copies or encodes it.

Parts may be shared, so a value that is small in memory, such as ``[[0.5] * 50_000] * 50_000``, can be huge.
"""

import functools
import math
import operator
from collections import deque
from collections.abc import Collection
from dataclasses import fields, is_dataclass
from itertools import chain
from typing import Any

from numpy import float64, generic, ndarray

from vicinal.broker._arrays import FLOAT64, has_portable_type
from vicinal.broker.codec import MAX_MESSAGE_MIB, NEST_LIMIT, SIZE_LIMIT, WireFormat
from vicinal.node._user_code.classes import find_name, is_model

NUMBER_TYPES = frozenset({float, int, bool, type(None), float64})
_are_numbers = NUMBER_TYPES.issuperset
_are_tuples = frozenset({tuple}).issuperset
_are_rows = frozenset({tuple, list}).issuperset
_CONTAINERS = (tuple, list, dict, set, frozenset, deque)
_SEQUENCES = (tuple, list, deque, range)
FEW_ITEMS = 16  # a loop is faster for these than ``_are_numbers``
SHORT_TEXT = 4096  # in bytes or characters
_LARGEST_MESSAGE = MAX_MESSAGE_MIB * SIZE_LIMIT


def refuse_oversize(value: Any, wire: WireFormat) -> None:
    """Raise ``ValueError`` if a value cannot fit, by a lower bound on its size: a byte for each entry.

    The bytes of text and arrays are discounted, so that they alone pass up to the largest message of any run.
    They are quick to encode, and the codec then states the exact size and the limit that it needs.
    """
    if _deduct((value,), wire.size_limit, _LARGEST_MESSAGE // wire.size_limit, NEST_LIMIT + 1) >= 0:
        return
    text = f"the size of the value exceeds the limit of {wire.size_limit} bytes"
    raise ValueError(f"{text}; split it{_advise_raising(wire)}" if wire.is_for_user_code else text)


def refuse_oversize_measurement(name: str, value: Any, wire: WireFormat, *, may_be_long: bool) -> None:
    """Raise ``ValueError`` if a measurement, as an array, is larger than a message may be.

    Args:
        may_be_long: whether a higher limit would let it be recorded.
    """
    count = count_array_entries(value)
    size = count * getattr(getattr(value, "dtype", None), "itemsize", FLOAT64.itemsize)
    if size > wire.size_limit:
        raise ValueError(
            f"record[{name!r}] has {count:,} entries, whose size exceeds the limit of {wire.size_limit} "
            f"bytes; record a number, such as a norm{_advise_raising(wire) if may_be_long else ''}"
        )
    if (
        count > FEW_ITEMS
        and isinstance(value, _CONTAINERS)
        and _deduct(value, wire.size_limit, 1, NEST_LIMIT) < 0
    ):
        raise ValueError(
            f"the size of record[{name!r}] exceeds the limit of {wire.size_limit} bytes; record a number"
        )


def _advise_raising(wire: WireFormat) -> str:
    if not wire.is_for_user_code or wire.size_limit == _LARGEST_MESSAGE:
        return ""
    return f", or raise {wire.size_setting}, which can be at most {MAX_MESSAGE_MIB}"


def is_short_table(items: Collection[Any]) -> bool:
    """Return whether some items are numbers or tuples of numbers, with a few thousand entries at most."""
    if len(items) > SHORT_TEXT:
        return False
    if _are_numbers(map(type, items)):
        return True
    if not _are_tuples(map(type, items)) or sum(map(len, items)) > SHORT_TEXT:
        return False
    return _are_numbers(map(type, chain.from_iterable(items)))


def _deduct(items: Collection[Any], room: int, discount: int, depth: int) -> int:
    """Return the room, in bytes, that some items leave. Stop as soon as it is negative."""
    count = len(items)
    room -= count
    if count > FEW_ITEMS:
        if room < 0 or _are_numbers(map(type, items)):
            return room
        if _are_rows(map(type, items)):
            entries = sum(map(len, items))
            if entries > room or _are_numbers(map(type, chain.from_iterable(items))):
                return room - entries
    if not depth:
        raise ValueError(f"the message has values nested deeper than {NEST_LIMIT}")
    for item in items:
        kind = type(item)
        if kind is float:
            room -= 8
        elif kind in NUMBER_TYPES:
            continue
        elif kind is str or kind is bytes:
            room -= len(item) // discount
        elif kind is tuple or kind is list:
            room = _deduct(item, room, discount, depth - 1)
        elif kind is dict:
            room = _deduct(item, room, discount, depth - 1)
            room = _deduct(item.values(), room, discount, depth - 1)
        elif kind is ndarray and (item.dtype is FLOAT64 or has_portable_type(item)):
            room -= item.nbytes // discount
        elif not isinstance(item, generic):
            room = _deduct(_list_parts(item), room, discount, depth - 1)
        if room < 0:
            break
    return room


def _list_parts(value: Any) -> Collection[Any]:
    """Return the parts that a value of a rarer type is certain to be sent with."""
    cls: Any = type(value)
    if names := _name_sent_fields(cls):
        return [getattr(value, name, None) for name in names]
    if not isinstance(value, _CONTAINERS) or hasattr(value, "model_dump"):
        return ()
    return value.values() if isinstance(value, dict) else value


@functools.lru_cache(1024)
def _name_sent_fields(cls: Any) -> tuple[str, ...]:
    if is_model(cls):  # unless it has a name, it decides itself what it dumps
        sent = (name for name, field in cls.model_fields.items() if not field.exclude)
        return tuple(sent) if find_name(cls) else ()
    return tuple(field.name for field in fields(cls)) if is_dataclass(cls) else ()


def count_array_entries(value: Any) -> int:
    """Return the entries that a value would have as an array, judging nested lists by their first items."""
    count = 1
    for _ in range(NEST_LIMIT):  # a list may contain itself
        if not (isinstance(value, _SEQUENCES) and value):
            break
        count *= len(value)
        value = value[0]
    try:
        return count * operator.index(math.prod(getattr(value, "shape", ())))
    except TypeError:  # an object that is no array may have a shape of another kind
        return count
