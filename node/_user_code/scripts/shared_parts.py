"""Find what a script's code shares, so that its copy shares the same.

Pickling would separate two things that belong together: arrays that are views of the same memory, and a
closure and the module whose global variable it changes.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from types import FunctionType, ModuleType
from typing import TYPE_CHECKING, Any

import numpy as np
from numpy.lib.array_utils import byte_bounds

from vicinal.node._user_code.overlapping_arrays import group_overlapping, list_arrays
from vicinal.node._user_code.own_variables.current_values import list_module_namespaces
from vicinal.node._user_code.own_variables.handles import VariableHandle, VariableIndex
from vicinal.node._user_code.script_copy import place_view
from vicinal.node._user_code.shared_state.variables import list_mentions

if TYPE_CHECKING:
    from vicinal.node._user_code.shared_state.variables import AgentCode

_ALIGNMENT = 64  # the widest that a processor needs


@dataclass(frozen=True)
class Call:
    """A placeholder in a pickle, which unpickling replaces with the result of this call."""

    function: Any
    arguments: tuple[object, ...]

    def __reduce__(self) -> tuple[Any, ...]:
        return self.function, self.arguments


@dataclass(frozen=True)
class SharedParts:
    """What a copy must keep together.

    Attributes:
        modules: the modules whose copied closures must use the module's real globals, by the address of those
            globals.
        views: the address of an array -> the recipe that rebuilds it in shared memory.
    """

    modules: Mapping[int, ModuleType] = field(default_factory=dict)
    views: Mapping[int, tuple[Any, ...]] = field(default_factory=dict)


def find_shared_parts(
    code: AgentCode, entry_points: Iterable[object], *, sends_module_values: bool
) -> SharedParts:
    """Return what a copy of this code must keep together.

    Args:
        sends_module_values: whether the receiver gets the current values of the user's modules. Only then may
            a closure use the globals of its module there.
    """
    values = {id(x): x for x in (*entry_points, *(value for _, value in code.list_values()))}
    groups = group_overlapping(
        x for value in values.values() for x in list_arrays(value, code.is_users_class)
    )
    views = {address: recipe for group in groups for address, recipe in _reduce_views(group)}
    split = list_split_variables(code) if sends_module_values else []
    modules = list_module_namespaces(code) if split else {}
    return SharedParts({x.key[0]: modules[x.key[0]] for x in split}, views)


def list_split_variables(code: AgentCode) -> list[VariableHandle]:
    """Return the module variables that a copy would split in two.

    A copied closure gets globals of its own, so that it works where its module cannot be imported. That is
    wrong for a variable which the code changes, and uses both in a closure and through an import.
    """
    closures = [function for function in code.functions if "<" in function.__code__.co_qualname]
    others = code.functions.keys() - closures
    imported = _list_globals(others)
    attributes = {name for x in code.functions for name in list_mentions(x.__code__).attributes}
    for module in code.modules.values():
        imported.update((id(vars(module)), name) for name in attributes)
    modules = list_module_namespaces(code)
    split = {key for key in _list_globals(closures) & imported if key[0] in modules}
    return (
        [handle for handle in _list_changed(code) if handle.key in split and not handle.is_add_only]
        if split
        else []
    )


def is_changed_through_another(array: object, code: AgentCode) -> bool:
    """Return whether some code changes memory that an array shares with another variable."""
    if type(array) is not np.ndarray:
        return False
    values = (value for _, value in code.list_values())
    sharing = [x for x in values if type(x) is np.ndarray and group_overlapping([array, x])]
    if not sharing:
        return False
    return any(handle.read() is x for handle in _list_changed(code) for x in (array, *sharing))


def _list_changed(code: AgentCode) -> list[VariableHandle]:
    return [handle for handle in VariableIndex(code, code.entry_points).by_key.values() if handle.is_written]


def _list_globals(functions: Iterable[FunctionType]) -> set[tuple[int, str]]:
    """Return the globals that some functions mention, as pairs of a namespace's address and a name."""
    return {(id(x.__globals__), name) for x in functions for name in list_mentions(x.__code__).globals}


def _reduce_views(arrays: Collection[Any]) -> Iterator[tuple[int, tuple[Any, ...]]]:
    """Yield the address and recipe of each array in one block of memory.

    The block starts as zeros, because what lies between the arrays may be another agent's input.
    """
    if any(array.dtype.hasobject for array in arrays):
        return
    starts, ends = zip(*map(byte_bounds, arrays), strict=True)
    start = min(starts) - min(starts) % _ALIGNMENT
    memory = Call(np.zeros, (max(ends) - start, "uint8"))
    for array in arrays:
        entries = array.view()  # the array itself would lead back to this recipe
        offset = array.ctypes.data - start
        yield id(array), (place_view, (entries, memory, offset, array.strides, array.flags.writeable))
