"""A faster ``dataclasses.asdict`` for results that hold many numbers."""

from __future__ import annotations

import copy
import functools
from dataclasses import fields, is_dataclass
from itertools import chain
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from _typeshed import DataclassInstance

_LEAVES = frozenset((type(None), bool, int, float, str, bytes))


def plain(value: Any) -> Any:
    """Convert dataclasses to dicts recursively, without copying immutable values."""
    kind = type(value)
    if kind in _LEAVES:
        return value
    if kind is tuple:
        kinds = set(map(type, value))
        if kinds <= _LEAVES or (kinds == {tuple} and _LEAVES.issuperset(map(type, chain(*value)))):
            return value
        return tuple(map(plain, value))
    if kind is list:
        return value.copy() if _LEAVES.issuperset(map(type, value)) else list(map(plain, value))
    if kind is dict:
        if _LEAVES.issuperset(map(type, value.values())):
            return value.copy()
        return {name: plain(item) for name, item in value.items()}
    if is_dataclass(value):
        return {
            name: item if type(item := getattr(value, name)) in _LEAVES else plain(item)
            for name in _names(value.__class__)
        }
    return copy.deepcopy(value)


@functools.cache
def _names(kind: type[DataclassInstance]) -> tuple[str, ...]:
    return tuple(field.name for field in fields(kind))
