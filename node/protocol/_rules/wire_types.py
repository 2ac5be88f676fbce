"""Find the values whose type the codec changes."""

from typing import Any

import numpy as np

_SCALAR_TYPES = frozenset({float, int, str, bytes, bool, type(None)})
# The types that arrive as they were sent, and that no receiver can change, since arrays arrive read-only.
ATOMIC_TYPES = _SCALAR_TYPES | {np.ndarray}


def is_flat(body: Any) -> bool:
    """Return whether a body is a built-in scalar or a tuple of those. It equals its decoding for good."""
    kind = type(body)
    return kind in _SCALAR_TYPES or (kind is tuple and _SCALAR_TYPES.issuperset(map(type, body)))


def find_changed_part(body: object) -> object:
    """Return the outermost part of a message that arrives with another type, or None if there is none.

    NumPy's scalars do not count, because sound programs send them.
    """
    parts: Any = body if type(body) is tuple else [body]
    while not ATOMIC_TYPES.issuperset(map(type, parts)):
        inner_parts: list[Any] = []
        for part in parts:
            if type(part) is tuple:
                inner_parts += part
            elif type(part) is dict:
                inner_parts += (*part, *part.values())
            elif type(part) not in ATOMIC_TYPES and not isinstance(part, np.generic):
                return part
        parts = inner_parts
    return None
