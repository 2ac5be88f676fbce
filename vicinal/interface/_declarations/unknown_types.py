"""Validate by hints that name something which only a type checker imports. Such a name allows any value."""

from collections.abc import Callable
from typing import Any

from pydantic_core import core_schema


class _UnknownTypeMeta(type):
    """Lets the stand-in be subscripted like ``Sequence[float]``, and have members like ``pd.Series``."""

    def __getitem__(cls, arguments: object) -> type:
        return cls

    def __getattr__(cls, name: str) -> type:
        if name.startswith("_"):  # typing and pydantic ask for many such names
            raise AttributeError(name)
        return cls


class UnknownType(metaclass=_UnknownTypeMeta):
    """Stands in for a name that is undefined when the program runs."""

    @classmethod
    def __get_pydantic_core_schema__(cls, source: object, handler: object) -> core_schema.AnySchema:
        return core_schema.any_schema()


def allow_unknown_types[T](evaluate: Callable[[dict[str, Any]], T]) -> T:
    """Return ``evaluate(names)``, where ``names`` has a stand-in for each name that it would miss."""
    names: dict[str, Any] = {}
    while True:
        try:
            return evaluate(names)
        except NameError as error:
            if error.name is None or error.name in names:
                raise
            names[error.name] = UnknownType
