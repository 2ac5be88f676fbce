"""Read the type of private input that a ``DirectMechanism`` declares."""

import dataclasses
import functools
import sys
import typing
from collections.abc import Mapping
from typing import Any, TypeVar, get_args, get_origin

from pydantic import TypeAdapter

from vicinal._base.annotations import expand_alias, read_hints
from vicinal.interface import plugins
from vicinal.interface._declarations.unknown_types import allow_unknown_types
from vicinal.interface.direct import DirectMechanism


def find_input_type(mechanism: type) -> Any:
    """Return the type of private input that a mechanism declares by subclassing ``DirectMechanism[T]``, or
    ``Any`` if it declares none.
    """
    for owner in mechanism.__mro__:
        for base in vars(owner).get("__orig_bases__", ()):
            direct = DirectMechanism in getattr(get_origin(base), "__mro__", ())
            if direct and not isinstance(get_args(base)[0], TypeVar):
                return get_args(base)[0]
    return Any


@functools.lru_cache(maxsize=8)
def build_input_adapter(mechanism: type) -> TypeAdapter[Any]:
    """Return the validator of a mechanism's inputs. It is cached, since a search needs it for each run."""
    adapter = TypeAdapter[Any](find_input_type(mechanism))
    # These resolve a type that is given as text, as in `DirectMechanism["Bid"]`.
    modules = (sys.modules.get(owner.__module__) for owner in reversed(mechanism.__mro__))
    names = {name: value for module in filter(None, modules) for name, value in vars(module).items()}
    allow_unknown_types(lambda unknown: adapter.rebuild(_types_namespace=names | unknown))
    return adapter


def list_record_fields(section: object) -> list[str] | None:
    """Return the field names of a mechanism's input type, or None if its inputs are not records. The list is
    empty for a dict, which takes any names. ``section`` is the unvalidated ``[mechanism]`` section.
    """
    name = section.get("name") if isinstance(section, dict) else None
    try:
        kind = expand_alias(find_input_type(type(plugins.load_mechanism(str(name)))))
    except KeyError:  # validating the section reports the unknown name
        return None
    if typing.is_typeddict(kind):
        return list(read_hints(kind))
    if dataclasses.is_dataclass(kind):
        return [field.name for field in dataclasses.fields(kind)]
    return [] if (get_origin(kind) or kind) in (dict, Mapping) else None
