"""Tell whether the dump of a pydantic model differs from its plain fields.

A custom serializer may mask a secret. Sending the fields instead of the dump would then reveal it.
"""

import functools
from typing import Any

# These entries of a schema hold the user's data, and no further schemas.
_DATA_KEYS = ("metadata", "default", "expected", "members", "custom_error_context")


@functools.lru_cache(1024)
def has_own_dump(cls: Any) -> bool:
    """Return whether serializers, aliases or an inner class's exclusions shape the dump of a model.

    Such a dump may hide what the fields hold, and the model's validators expect it in place of the fields.
    """
    pending: list[Any] = [cls.__pydantic_core_schema__]
    while pending:
        part = pending.pop()
        if type(part) in (list, tuple):
            pending += part
        elif type(part) is dict and type(part.get("type")) is not str:  # fields or choices, by name
            pending += part.values()
        elif type(part) is dict:
            if _shapes_dump(part):
                return True
            pending += (item for key, item in part.items() if key not in _DATA_KEYS)
    return False


def _shapes_dump(schema: dict[str, Any]) -> bool:
    if schema["type"] in ("dataclass-field", "typed-dict-field") and (
        schema.get("serialization_exclude") or schema.get("serialization_exclude_if")
    ):
        return True
    if schema.get("config", {}).get("serialize_by_alias"):
        return True
    serializer = schema.get("serialization", {}).get("function")
    if str(getattr(serializer, "__module__", "")).startswith("pydantic."):
        # Those for paths and deques change nothing, and secrets and URLs do not travel anyway.
        return hasattr(getattr(serializer, "__self__", None), "encoder")  # as for Base64Bytes
    return serializer is not None
