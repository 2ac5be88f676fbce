"""Carry settings that are annotated as tuples through TOML and JSON, which have only arrays."""

from collections.abc import Iterator
from types import UnionType
from typing import Annotated, Any, TypeAliasType, Union, get_args, get_origin

from vicinal._base.annotations import expand_alias


def mentions_tuple(kind: Any, aliases: tuple[object, ...] = ()) -> bool:
    """Return whether an annotation has a tuple at any depth. It is a part of these ``aliases``."""
    origin = get_origin(kind) or kind
    parts = get_args(kind)
    if isinstance(origin, TypeAliasType) and origin not in aliases:  # an alias may name itself
        aliases = (*aliases, origin)
        parts = (*parts, expand_alias(origin))
    return origin is tuple or any(mentions_tuple(part, aliases) for part in parts)


def read_arrays_as_tuples(value: Any, kind: Any) -> Any:
    """Return JSON data with a tuple for each list at whose place the annotation ``kind`` has one."""
    kind = expand_alias(kind)
    origin = get_origin(kind) or kind
    members = get_args(kind)
    if origin is Annotated:
        return read_arrays_as_tuples(value, members[0])
    if origin in (Union, UnionType):
        for member in members:
            value = read_arrays_as_tuples(value, member)
    elif isinstance(value, dict) and members:
        return {key: read_arrays_as_tuples(item, members[-1]) for key, item in value.items()}
    elif isinstance(value, list):
        if ... in members or len(members) != len(value):
            members = (members[0] if members else Any,) * len(value)
        items = map(read_arrays_as_tuples, value, members)
        return tuple(items) if origin is tuple else list(items)
    return value


def find_tuples(value: object, dumped: object) -> Iterator[list[Any]]:
    """Yield the keys and indices that lead to each tuple in nested data, inner tuples first.

    ``dumped`` is the data as JSON. What a model's own serializer has left out or reshaped is skipped.
    """
    if isinstance(value, dict) and isinstance(dumped, dict):
        for key in filter(dumped.__contains__, value):
            yield from ([key, *place] for place in find_tuples(value[key], dumped[key]))
    elif isinstance(value, list | tuple) and isinstance(dumped, list) and len(value) == len(dumped):
        for index, item in enumerate(value):
            yield from ([index, *place] for place in find_tuples(item, dumped[index]))
        if isinstance(value, tuple):
            yield []


def with_tuple_at(value: Any, place: list[Any]) -> Any:
    """Return a copy of JSON data that has a tuple at a place that ``find_tuples`` has given."""
    if not place:
        return tuple(value)
    key, *rest = place
    copied = value.copy()
    copied[key] = with_tuple_at(value[key], rest)
    return copied
