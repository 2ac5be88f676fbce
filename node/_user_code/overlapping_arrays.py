"""Find the arrays that share their memory, as their copies would not."""

from collections.abc import Callable, Iterable
from typing import Any

import numpy as np
from numpy.lib.array_utils import byte_bounds

from vicinal.node._user_code.shared_state.contents import list_parts
from vicinal.node._user_code.shared_state.digests import MAX_PARTS

# An array is compared with this many of those that begin after it; a plain choice, since all take too long.
_COMPARED_ARRAYS = 16


def list_arrays(value: object, is_users: Callable[[type], bool]) -> list[Any]:
    """Return the arrays in a value, its containers and the user's objects.

    The objects of libraries stay closed. pandas shares memory only until one side is changed.
    """
    return [x for x in list_parts(value, is_users, MAX_PARTS) if type(x) is np.ndarray and x.size]


def group_overlapping(arrays: Iterable[Any]) -> list[list[Any]]:
    """Return the groups of several arrays whose ranges of memory overlap."""
    groups: list[list[Any]] = []
    reached = 0
    for array in sorted({id(x): x for x in arrays}.values(), key=byte_bounds):
        start, end = byte_bounds(array)
        if start >= reached:
            groups.append([])
        groups[-1].append(array)
        reached = max(reached, end)
    return [group for group in groups if len(group) > 1]


def find_holders_of_views(values: Iterable[object], is_users: Callable[[type], bool]) -> set[int]:
    """Return the addresses of the values that are or hold an array which shares entries with another."""
    arrays = {id(value): list_arrays(value, is_users) for value in values}
    groups = group_overlapping(x for held in arrays.values() for x in held)
    sharing = {id(x) for group in filter(_share_entries, groups) for x in group}
    return {address for address, held in arrays.items() if not sharing.isdisjoint(map(id, held))}


def _share_entries(group: list[Any]) -> bool:
    """Return False for arrays that only interleave, as the columns of a matrix do."""
    pairs = ((x, y) for k, x in enumerate(group) for y in group[k + 1 : k + 1 + _COMPARED_ARRAYS])
    return any(np.shares_memory(x, y) for x, y in pairs)
