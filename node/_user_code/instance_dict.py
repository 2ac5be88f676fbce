"""Read the attributes of a user's object without running the user's code."""

from typing import Any


def read_instance_dict(instance: object) -> dict[str, Any] | None:
    """Return an object's ``__dict__``, or None if it has only slots.

    ``vars`` and ``hasattr`` would ask its ``__getattr__``, which may raise or return anything.
    """
    try:
        attributes: dict[str, Any] = object.__getattribute__(instance, "__dict__")
    except AttributeError:
        return None
    return attributes
