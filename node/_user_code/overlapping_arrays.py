"""Find the arrays that share memory, so that their copies can share it too.

After ``row = matrix[0]``, a change to ``row`` changes ``matrix``. Pickling would make them independent.
"""

from collections.abc import Callable, Iterable, Iterator
from types import SimpleNamespace
from typing import Any

import numpy as np
from numpy.lib.array_utils import byte_bounds

from vicinal.node._user_code.shared_state.contents import list_parts
from vicinal.node._user_code.shared_state.digests import MAX_PARTS

# Comparing all pairs is too slow, so an array is compared only with this many that follow it. Arbitrary.
_COMPARED_ARRAYS = 16


def list_arrays(value: object, is_users: Callable[[type], bool]) -> list[Any]:
    """Return the arrays in a value, its containers and the user's objects.

    The objects of libraries are not searched. pandas, for example, shares memory only until one side changes.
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


class Views:
    """The arrays in some values that share entries with another.

    Attributes:
        holders: the addresses of the values that are or hold such an array.
        recipes: the address of an array -> the recipe that rebuilds it as a view of its group's copied
            memory.
        can_be_copied: False if one of them holds objects, whose addresses must not be copied as bytes.
    """

    def __init__(self, values: Iterable[object], is_users: Callable[[type], bool]) -> None:
        arrays = {id(value): list_arrays(value, is_users) for value in values}
        groups = list(filter(_share_entries, group_overlapping(x for held in arrays.values() for x in held)))
        sharing = {id(x): x for group in groups for x in group}
        self.holders = {address for address, held in arrays.items() if any(id(x) in sharing for x in held)}
        self.can_be_copied = not any(x.dtype.hasobject for x in sharing.values())
        self.recipes = dict(pair for group in groups if self.can_be_copied for pair in _reduce_group(group))


def _reduce_group(group: list[Any]) -> Iterator[tuple[int, tuple[Any, ...]]]:
    starts, ends = zip(*map(byte_bounds, group), strict=True)
    start = min(starts)
    interface = {"version": 3, "typestr": "|u1", "shape": (max(ends) - start,), "data": (start, False)}
    memory = np.asarray(SimpleNamespace(__array_interface__=interface, owners=group))
    for array in group:
        layout = array.shape, array.dtype, memory, array.ctypes.data - start, array.strides
        yield id(array), (cut_view, (layout, array.flags.writeable))


def cut_view(layout: tuple[Any, ...], is_writeable: bool) -> Any:
    """Return the array for some arguments of ``np.ndarray``. Pickles refer to this."""
    view: Any = np.ndarray(*layout)
    view.flags.writeable = is_writeable
    return view


def _share_entries(group: list[Any]) -> bool:
    """Return False for arrays that only interleave, as the columns of a matrix do."""
    pairs = ((x, y) for k, x in enumerate(group) for y in group[k + 1 : k + 1 + _COMPARED_ARRAYS])
    return any(np.shares_memory(x, y) for x, y in pairs)
