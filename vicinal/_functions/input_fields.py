"""List the fields of an agent's input: its keys, its attributes and the positions in its tuples."""

from collections.abc import Iterable
from itertools import islice
from typing import Any

from vicinal.node._arrays.references import is_reference
from vicinal.node._values.typed_json import find_tag, open_tuple

# The names and positions that lead to a field. The whole input has the empty path.
type FieldPath = tuple[str | int, ...]

_MAX_FIELDS = 1000  # arbitrary; an input may hold an agent's whole training data


def list_fields(packed: Any) -> dict[FieldPath, Any]:
    """Return a packed input and its fields, the outer ones first. A tuple is returned as a list."""
    queue: list[tuple[FieldPath, Any]] = [((), packed)]
    for path, value in queue:  # the list grows
        entries = islice(_list_entries(value), _MAX_FIELDS - len(queue))
        queue += [((*path, key), entry) for key, entry in entries]
    return {path: open_tuple(value) for path, value in queue}


def _list_entries(packed: Any) -> Iterable[tuple[str | int, Any]]:
    if not isinstance(packed, dict) or is_reference(packed):
        return ()  # the entries of a list or an array are no fields
    opened = open_tuple(packed)
    if isinstance(opened, list):
        return enumerate(opened)
    return () if find_tag(opened) else opened.items()
