"""The base class for the sections of a scenario file."""

from __future__ import annotations

import inspect
from types import UnionType
from typing import Annotated, Any, ClassVar, Union, get_args, get_origin

from pydantic import BaseModel, ConfigDict, Field, Tag, create_model


class Section(BaseModel):
    """An immutable table of a scenario file. It rejects unknown keys, wrong types, NaN and infinity."""

    model_config = ConfigDict(extra="forbid", strict=True, allow_inf_nan=False, frozen=True, defer_build=True)

    @classmethod
    def located(cls, rest: tuple[str | int, ...]) -> tuple[tuple[str | int, ...], type[BaseModel]]:
        """Find where in the scenario file a pydantic validation error occurred. Return the path of keys, and
        the pydantic model of the innermost TOML table on that path.

        Pydantic's location may contain the tags of unions, which do not appear in the file.
        """
        if not rest or (info := cls.model_fields.get(str(rest[0]))) is None:
            return rest, cls
        keys, model = _within(info.annotation, rest[1:])
        return (rest[0], *keys), model or cls


def _within(kind: Any, rest: tuple[str | int, ...]) -> tuple[tuple[str | int, ...], type[BaseModel] | None]:
    """Find where a pydantic validation error occurred inside a nested value of type ``kind``. ``rest`` is the
    error's location relative to that value.

    Return the keys and the model of the innermost TOML table. The model is None if the path enters no table.
    """
    if not rest:
        return rest, None
    if isinstance(kind, type) and issubclass(kind, Section):
        return kind.located(rest)
    members, origin = get_args(kind), get_origin(kind)
    if origin is Annotated:
        return _within(members[0], rest)
    if origin in (Union, UnionType):
        for member in members:
            marks = getattr(member, "__metadata__", ())
            if any(isinstance(mark, Tag) and mark.tag == rest[0] for mark in marks):
                return _within(member, rest[1:])
        found = (_within(member, rest) for member in members)
        return next((each for each in found if each != (rest, None)), (rest, None))
    if origin in (dict, list, tuple):  # the next key is a name that the user chose, or a list index
        keys, model = _within(members[origin is dict], rest[1:])
        return (rest[0], *keys), model
    return rest, None


def _derive_section(plugin: type, key: str) -> type[Section]:
    """Build a pydantic model for a plugin's scenario settings from the plugin's class.

    Each public annotated attribute becomes a field. One more field, named by ``key``, holds the name of the
    mechanism or environment.
    """
    fields: dict[str, Any] = {key: (str, Field(description="a name, or module:Class"))}
    for owner in reversed(plugin.__mro__):
        if owner.__module__.startswith("vicinal.") and "_declares_keys" not in vars(owner):
            continue
        for name, kind in inspect.get_annotations(owner, eval_str=True).items():
            if not name.startswith("_") and ClassVar not in (kind, get_origin(kind)):
                expected = f"a value of type {inspect.formatannotation(kind)}"
                fields[name] = (kind, Field(getattr(plugin, name, ...), description=expected))
    return create_model(f"{plugin.__name__}Section", __base__=Section, **fields)
