"""A faster ``dataclasses.asdict`` for results that hold many numbers."""

from __future__ import annotations

import copy
import functools
from dataclasses import fields, is_dataclass
from itertools import chain
from typing import TYPE_CHECKING, Any

from vicinal.node._notice import Notice

if TYPE_CHECKING:
    from _typeshed import DataclassInstance

_IMMUTABLE_TYPES = frozenset((type(None), bool, int, float, str, bytes))


def to_plain_data(value: Any) -> Any:
    """Convert dataclasses to dicts recursively, without copying immutable values."""
    kind = type(value)
    if kind in _IMMUTABLE_TYPES:
        return value
    if kind is tuple:
        kinds = set(map(type, value))
        if kinds <= _IMMUTABLE_TYPES or (
            kinds == {tuple} and _IMMUTABLE_TYPES.issuperset(map(type, chain(*value)))
        ):
            return value
        return tuple(map(to_plain_data, value))
    if kind is list:
        return (
            value.copy() if _IMMUTABLE_TYPES.issuperset(map(type, value)) else list(map(to_plain_data, value))
        )
    if kind is dict:
        if _IMMUTABLE_TYPES.issuperset(map(type, value.values())):
            return value.copy()
        return {name: to_plain_data(item) for name, item in value.items()}
    if is_dataclass(value):
        return {
            name: item if type(item := getattr(value, name)) in _IMMUTABLE_TYPES else to_plain_data(item)
            for name in _dataclass_field_names(value.__class__)
        }
    return str(value) if kind is Notice else copy.deepcopy(value)


@functools.cache
def _dataclass_field_names(kind: type[DataclassInstance]) -> tuple[str, ...]:
    return tuple(field.name for field in fields(kind))
