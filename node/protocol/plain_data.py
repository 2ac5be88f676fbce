"""A faster ``dataclasses.asdict`` for results that hold many numbers."""

import copy
import functools
from dataclasses import fields, is_dataclass
from itertools import chain
from typing import TYPE_CHECKING, Any

from vicinal._base.notice import Notice

if TYPE_CHECKING:
    from _typeshed import DataclassInstance

# A field with this key in its metadata is left out while it is None.
OMIT_IF_NONE = "vicinal:omit-if-none"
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
            name: item if type(item) in _IMMUTABLE_TYPES else to_plain_data(item)
            for name, is_optional in _list_fields(value.__class__)
            if (item := getattr(value, name)) is not None or not is_optional
        }
    return str(value) if kind is Notice else copy.deepcopy(value)


@functools.cache
def _list_fields(kind: type[DataclassInstance]) -> tuple[tuple[str, bool], ...]:
    """Return the name of each field, and whether it has ``OMIT_IF_NONE``."""
    return tuple((field.name, OMIT_IF_NONE in field.metadata) for field in fields(kind))
