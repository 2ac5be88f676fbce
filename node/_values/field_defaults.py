"""Create the default values of the fields that a received instance lacks.

A default factory is the user's code, and may read a clock. A simulation's audit, which looks for such calls,
therefore also watches the calls that this module makes.
"""

import copy
from collections.abc import Collection, Iterator
from typing import Any

from vicinal.node._user_code.records import list_default_factories


def list_defaults(cls: Any, missing: Collection[str], content: dict[str, Any]) -> Iterator[tuple[str, Any]]:
    """Yield the missing fields that have a default, each with a new one."""
    if hasattr(cls, "__pydantic_fields__"):
        known = dict(content)  # a factory may read the other fields
        for name, info in cls.__pydantic_fields__.items():
            if name in missing and not info.is_required():
                known[name] = info.get_default(call_default_factory=True, validated_data=known)
                yield name, known[name]
        return
    for name, make_default in list_default_factories(cls):
        if name in missing:
            yield name, make_default()


def list_private_defaults(cls: Any) -> Iterator[tuple[str, Any]]:
    """Yield the private attributes of a pydantic model that have a default, each with a new one."""
    from pydantic_core import PydanticUndefined

    for name, attribute in cls.__private_attributes__.items():
        if attribute.default_factory is not None:
            yield name, attribute.default_factory()
        elif attribute.default is not PydanticUndefined:
            yield name, copy.deepcopy(attribute.default)
