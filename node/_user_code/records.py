"""Read the fields of a *record*: a dataclass or a class of attrs. attrs is never imported for that."""

import dataclasses
import sys
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from types import CodeType

# Where attrs keeps the hash with ``cache_hash``. A hash differs between processes, so it must not be sent.
HASH_CACHE = "_attrs_cached_hash"


def is_record(cls: type) -> bool:
    """Return whether a class is a dataclass or a class of attrs."""
    return hasattr(cls, "__dataclass_fields__") or hasattr(cls, "__attrs_attrs__")


def list_record_fields(cls: Any) -> tuple[Any, ...]:
    """Return the fields of a record. Each has a ``name``, and ``repr`` says whether it is shown."""
    return dataclasses.fields(cls) if dataclasses.is_dataclass(cls) else tuple(cls.__attrs_attrs__)


def read_record(record: object) -> dict[str, Any]:
    """Return the values of a record's fields by name, or raise ``AttributeError`` if one is not set."""
    return {field.name: getattr(record, field.name) for field in list_record_fields(type(record))}


def list_default_factories(cls: Any) -> Iterator[tuple[str, Callable[[], Any]]]:
    """Yield each field of a record whose default needs no instance, with a function that returns it."""
    for field in list_record_fields(cls):
        if isinstance(field, dataclasses.Field):
            if field.default is not dataclasses.MISSING:
                yield field.name, _return_constant(field.default)
            elif field.default_factory is not dataclasses.MISSING:
                yield field.name, field.default_factory
        elif isinstance(field.default, sys.modules["attr"].Factory):
            if not field.default.takes_self:
                yield field.name, field.default.factory
        elif field.default is not sys.modules["attr"].NOTHING:
            yield field.name, _return_constant(field.default)


def _return_constant(value: object) -> Callable[[], Any]:
    return lambda: value


def caches_hash(cls: type) -> bool:
    """Return whether the instances of a class need the attribute ``HASH_CACHE``."""
    code = getattr(cls.__hash__, "__code__", None)
    return code is not None and HASH_CACHE in code.co_names


def is_hash_of_attrs(code: CodeType) -> bool:
    """Return whether attrs has generated this ``__hash__``. A number in it differs in each process."""
    return code.co_name == "__hash__" and code.co_filename.startswith("<attrs generated")
