"""Explain the failures that come from a list which has arrived as a tuple."""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Iterable
from itertools import islice

LISTS_BECOME_TUPLES = (
    "a list that is sent or stored may become a tuple, except in a class with @vicinal.message; convert it "
    "with list(...)"
)
_MAX_VISITED = 500  # containers, and items of each; a plain choice, since shrinking asks at every attempt


def describe_unequal_twins(values: Iterable[object]) -> str | None:
    """Return advice if the values hold a list and a tuple with the same items, which ``==`` tells apart."""
    first_by_content: dict[str, object] = {}
    pending = deque(values)
    for _ in range(_MAX_VISITED):
        if not pending:
            break
        value = pending.popleft()
        if isinstance(value, dict | list | tuple):
            items = islice(value.values() if isinstance(value, dict) else value, _MAX_VISITED)
            pending.extend(item for item in items if isinstance(item, dict | list | tuple))
        if (content := _write_items(value)) is not None:
            twin = first_by_content.setdefault(content, value)
            if type(twin) is not type(value):
                return f"note that {twin!r:.60} != {value!r:.60}: {LISTS_BECOME_TUPLES}"
    return None


def _write_items(value: object) -> str | None:
    """Return the same text for a list and a tuple with equal plain items, and None for any other value."""
    if not (type(value) is list or type(value) is tuple) or not 0 < len(value) <= _MAX_VISITED:
        return None
    try:
        return json.dumps(value)
    except (TypeError, ValueError, RecursionError):
        return None
