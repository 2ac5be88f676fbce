"""Refuse a node, input or result that is too large or too deep to store, before anything copies it.

A value can be small in memory and huge when encoded, because an encoding repeats a shared part wherever it
occurs. If shared parts hold shared parts, as in a history of events with two parents each, the size
*multiplies* from level to level, and encoding would never finish. So the entries are counted first, in a walk
that visits each part once.
"""

import sys
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Any

import numpy as np

from vicinal._base.context_blocks import set_in_block
from vicinal.node._user_code.classes import NOTIFY, ignore_notice
from vicinal.node._values.instances import Purpose, list_parts
from vicinal.node._values.typed_json import stays_array

# The entries of all containers and instances in one input or result. Arrays do not count. More would take
# tens of gigabytes.
MAX_DATA_ENTRIES = 500_000_000
# The limit for a value that multiplies. A few more levels would make its encoding endless, so it may have
# only as many entries as can be copied within a second.
MAX_MULTIPLIED_ENTRIES = 500_000
# The same limit for an input, a result or a state with instances, which are slower to report than to send.
MAX_MULTIPLIED_INSTANCE_ENTRIES = 100_000
# A value counts as multiplying if at least this many of its levels multiply. A grid of shared rows has fewer.
_MULTIPLYING_LEVELS = 5
# It must also have this many entries for each one in memory. A tree whose leaves share a table has fewer.
_MULTIPLYING_FACTOR = 200
# A level multiplies if at least this share of its entries are repeats, and it is larger than its largest part
# by this factor.
_REPEATED_SHARE = 0.9
_LEVEL_GROWTH = 1.25
# The levels of a result. Copying takes two frames for each, and Python allows 1,000 frames.
MAX_DATA_DEPTH = 480
# The levels of an input or of the rules in a scenario. pydantic validates no deeper data.
MAX_INPUT_DEPTH = 256
TOO_DEEP = "contains itself or is nested too deeply; expected flatter data"
_TOO_OFTEN_SHARED = (
    "has too many entries, as its shared parts hold shared parts and each is copied wherever it occurs; "
    "expected each part once, and ids in place of the links to it"
)
# The entries that a set or an instance adds to its parts. Its tag takes at least this many bytes in any
# encoding.
_TAG_ENTRIES = 12
_PACKED_TUPLE_LEVELS = 2
_PACKED_INSTANCE_LEVELS = 3
_CONTAINERS = (dict, list, tuple, set, frozenset)
_SCALAR_TYPES = frozenset({float, int, str, bytes, bool, type(None), np.float64})
_are_scalars = _SCALAR_TYPES.issuperset
_BEING_COUNTED = -1


class _HugeView(Exception):
    """An array repeats a small piece of memory more often than could be stored."""


class MultiplyingParts(ValueError):
    """A value has too many entries for one whose shared parts multiply from level to level."""


def describe_excess(
    value: object, purpose: Purpose | None = None, *, depth: int = MAX_DATA_DEPTH
) -> str | None:
    """Return the end of a sentence that says which limit a value exceeds, or None.

    Args:
        purpose: what the value is encoded for. Without this, only built-in containers are counted.
    """
    try:
        entries = _count_entries(value, purpose, MAX_INPUT_DEPTH if purpose == "input" else depth)
    except RecursionError:
        return TOO_DEEP
    except MultiplyingParts:
        return _TOO_OFTEN_SHARED
    except _HugeView:
        return f"has a view of more than {MAX_DATA_ENTRIES:,} entries; expected fewer, or the array's .copy()"
    if entries > MAX_DATA_ENTRIES:
        return (
            f"has more than {MAX_DATA_ENTRIES:,} entries, as a shared part counts wherever it occurs; "
            "expected fewer, or NumPy arrays"
        )
    return None


def count_encoded_entries(value: object, purpose: Purpose) -> int:
    """Return the number of entries that the encoder would visit. Each takes at least a byte.

    Raises:
        RecursionError, MultiplyingParts: for a value that is too deep, or too often shared.
    """
    return _count_entries(value, purpose, sys.getrecursionlimit(), is_encoded=True)


def spell_value(value: object) -> str:
    """Return the ``repr`` of a value, unless that would never end or would fail for its depth."""
    try:
        is_endless = count_encoded_entries(value, "result") > MAX_DATA_ENTRIES
    except MultiplyingParts:
        is_endless = True
    except RecursionError:  # `repr` itself copes with a value that contains itself
        is_endless = False
    if is_endless:
        return f"<a {type(value).__name__} with too many entries>"
    try:
        return repr(value)
    except RecursionError:
        return f"<a {type(value).__name__} that is nested too deeply>"


def list_if_graph(source: Any) -> object:
    """Return the nodes of a networkx graph, and any other value as it is."""
    return list(source) if hasattr(type(source), "is_multigraph") else source


def _count_entries(value: object, purpose: Purpose | None, depth: int, *, is_encoded: bool = False) -> int:
    if type(value) in _SCALAR_TYPES:
        return 0
    counter = _EntryCounter(purpose, expands_lazy_values=not is_encoded)
    with set_in_block(NOTIFY, ignore_notice):  # nothing is converted yet
        entries = counter.count(value, depth)
    is_slow = counter.has_instances and not is_encoded
    limit = MAX_MULTIPLIED_INSTANCE_ENTRIES if is_slow else MAX_MULTIPLIED_ENTRIES
    if entries > limit and counter.is_multiplying(value):
        raise MultiplyingParts(f"the value {_TOO_OFTEN_SHARED}")
    return entries


@dataclass
class _EntryCounter:
    """Counts the entries of a value as an encoding would repeat them, but visits each shared part only once.

    Attributes:
        expands_lazy_values: whether ranges and views count with their length, although they take no memory.
    """

    purpose: Purpose | None
    expands_lazy_values: bool
    _counts: dict[int, int] = field(default_factory=dict)
    # Keeps temporary parts alive, so that their ids are not reused.
    _opened: list[object] = field(default_factory=list)
    _repeats: int = 0  # the entries of the parts that were seen again
    _multiplying_levels: dict[int, int] = field(default_factory=dict)

    def count(self, value: Any, depth: int) -> int:
        if isinstance(value, range):  # it may be too long for `len`
            return len(value[: MAX_DATA_ENTRIES + 1]) if self.expands_lazy_values else 0
        if isinstance(value, np.ndarray):
            if value.size > MAX_DATA_ENTRIES and _repeats_its_memory(value):
                if self.expands_lazy_values:
                    raise _HugeView
                return value.size
            if not value.dtype.hasobject:
                return 0
        items, entries, levels = self._open(value)
        if levels and depth <= 0:
            raise RecursionError
        counts = self._counts
        if entries <= MAX_DATA_ENTRIES and not _are_scalars(map(type, items)):
            counts[id(value)] = _BEING_COUNTED
            earlier_repeats = self._repeats
            for item in items:
                if type(item) not in _SCALAR_TYPES:
                    known = counts.get(id(item))
                    if known is None:
                        entries += self.count(item, depth - levels)
                    elif known == _BEING_COUNTED:
                        raise RecursionError
                    else:
                        entries += known
                        self._repeats += known
            if repeats := self._repeats - earlier_repeats:
                self._multiplying_levels[id(value)] = self._count_multiplying_levels(items, entries, repeats)
        counts[id(value)] = entries
        return entries

    @property
    def has_instances(self) -> bool:
        return any(self._opened)

    def is_multiplying(self, value: object) -> bool:
        """Return whether the shared parts of the value that was counted multiply from level to level."""
        if self._multiplying_levels.get(id(value), 0) < _MULTIPLYING_LEVELS:
            return False
        entries = self._counts[id(value)]
        return entries > _MULTIPLYING_FACTOR * (entries - self._repeats)

    def _count_multiplying_levels(self, items: Collection[Any], entries: int, repeats: int) -> int:
        levels = max(self._multiplying_levels.get(id(item), 0) for item in items)
        if repeats / entries < _REPEATED_SHARE:
            return levels
        largest = max(self._counts.get(id(item), 0) for item in items)
        return levels + 1 if largest / entries < 1 / _LEVEL_GROWTH else levels

    def _open(self, value: Any) -> tuple[Collection[Any], int, int]:
        """Return the parts of a value, its own entries, and the levels that it takes."""
        kind = type(value)
        is_packed = self.purpose == "input"
        if kind in _CONTAINERS or (self.purpose is None and isinstance(value, _CONTAINERS)):
            if isinstance(value, dict):
                return value.values(), len(value), 1
            tag_entries = _TAG_ENTRIES if isinstance(value, set | frozenset) else 0
            levels = _PACKED_TUPLE_LEVELS if is_packed and kind is not list else 1
            return value, len(value) + tag_entries, levels
        if self.purpose is None or isinstance(value, np.generic) or stays_array(value):
            return (), 0, 0
        parts = list_parts(value, self.purpose)
        self._opened.append(parts)
        if not parts:
            return (), 0, 0
        return parts, len(parts) + _TAG_ENTRIES, _PACKED_INSTANCE_LEVELS if is_packed else 1


def _repeats_its_memory(array: np.ndarray[Any, Any]) -> bool:
    """Return whether an array takes less memory than its entries would, as one of ``broadcast_to`` does."""
    start, end = np.lib.array_utils.byte_bounds(array)
    return end - start < array.nbytes
