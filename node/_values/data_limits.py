"""Refuse a node, input or result that could not be stored, before anything copies it."""

from typing import Any

import numpy as np

# The entries of all lists, tuples, sets, dicts and ranges in one input or result. Arrays do not count.
# More would take tens of gigabytes.
MAX_DATA_ENTRIES = 500_000_000
# The levels of a result. Copying takes two frames for each, and Python allows 1,000 frames.
MAX_DATA_DEPTH = 480
# The levels of an input or the rules in a scenario, of which pydantic validates no more.
MAX_INPUT_DEPTH = 256
TOO_DEEP = "contains itself or is nested too deeply; expected flatter data"
_CONTAINERS = (dict, list, tuple, set, frozenset, range, np.ndarray)
_are_scalars = frozenset({float, int, str, bool, type(None)}).issuperset


class _HugeView(Exception):
    """An array repeats a small piece of memory more often than could be stored."""


def describe_excess(value: object, *, is_input: bool = False, depth: int = MAX_DATA_DEPTH) -> str | None:
    """Return the end of a sentence that says which limit a value exceeds, or None."""
    if not isinstance(value, _CONTAINERS):
        return None
    try:
        # An input is packed, which takes two levels for a tuple.
        entries = _count_entries(value, MAX_INPUT_DEPTH if is_input else depth, {}, 2 if is_input else 1)
    except RecursionError:
        return TOO_DEEP
    except _HugeView:
        return f"has a view of more than {MAX_DATA_ENTRIES:,} entries; expected fewer, or the array's .copy()"
    if entries > MAX_DATA_ENTRIES:
        return f"has more than {MAX_DATA_ENTRIES:,} entries; expected fewer, or NumPy arrays"
    return None


def list_if_graph(source: Any) -> object:
    """Return the nodes of a networkx graph, and any other value as it is."""
    return list(source) if hasattr(type(source), "is_multigraph") else source


def _repeats_its_memory(array: np.ndarray[Any, Any]) -> bool:
    """Return whether an array takes less memory than its entries would, as one of ``broadcast_to`` does."""
    start, end = np.lib.array_utils.byte_bounds(array)
    return end - start < array.nbytes


def _count_entries(container: Any, depth: int, counted: dict[int, int], tuple_levels: int) -> int:
    """Count a shared part wherever it occurs, as JSON would repeat it, but visit it only once."""
    if isinstance(container, np.ndarray):
        if container.size > MAX_DATA_ENTRIES and _repeats_its_memory(container):
            raise _HugeView
        return 0
    if depth <= 0:
        raise RecursionError
    if isinstance(container, range):  # it takes no memory yet, and may be too long for `len`
        return len(container[: MAX_DATA_ENTRIES + 1])
    entries = len(container)
    items = container.values() if isinstance(container, dict) else container
    if entries <= MAX_DATA_ENTRIES and not _are_scalars(map(type, items)):
        counted[id(container)] = -1  # while it is being counted
        levels = 1 if isinstance(container, dict | list) else tuple_levels
        for item in items:
            if isinstance(item, _CONTAINERS):
                if counted.get(id(item)) == -1:
                    raise RecursionError
                entries += counted.get(id(item)) or _count_entries(
                    item, depth - levels, counted, tuple_levels
                )
    counted[id(container)] = entries
    return entries
