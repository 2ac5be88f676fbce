"""Hide the values that agents never read while their code is copied to other processes.

The copy includes each variable that the code mentions. But a list to which agents only append, as for
debugging, may hold all agents' private inputs from an earlier run.
"""

import contextlib
import copy
import re
from collections import Counter, defaultdict, deque
from collections.abc import Iterator, Sequence
from types import ModuleType, SimpleNamespace
from typing import Any

import numpy as np

from vicinal.node._user_code.own_variables.current import OwnVariables, Slot
from vicinal.node._user_code.own_variables.handles import UNSET, VariableHandle
from vicinal.node._user_code.own_variables.variables import Variables
from vicinal.node._user_code.shared_state.contents import list_parts


@contextlib.contextmanager
def hide_unread_values(paths: Sequence[str], objects: Sequence[object] = ()) -> Iterator[None]:
    """In the ``with`` block, hide the values that this code never reads.

    A variable that it only adds to is emptied or zeroed. One that merely has the name of an attribute which
    the code mentions is removed.
    """
    variables = Variables(paths, objects, agents=1)
    values = {handle.swap: _blank_add_only(handle) for handle in variables.add_only}
    values |= {handle.swap: UNSET for handle in _list_namesakes(variables)}
    with OwnVariables(map(Slot, values, values.values()), variables.lock).swapped_in():
        yield


def _blank_add_only(handle: VariableHandle) -> object:
    value = handle.read()
    needs_no_entry = ("=", ".", "A", "S") if isinstance(value, dict) else ("=", ".", "A")
    is_flat = all(x.tail.startswith(needs_no_entry) for x in handle.uses)
    if is_flat and isinstance(value, list | dict | deque):
        (empty := copy.copy(value)).clear()
        return empty
    return _blank(value, set())


def _blank(value: Any, outer: set[int]) -> object:
    """Return a value of the same shape without its data, to which code can still add in the same ways."""
    if type(value) in (int, float, complex, bool, str, bytes, set) or isinstance(value, np.number):
        return type(value)()
    if isinstance(value, np.ndarray):
        return np.zeros_like(value)
    if id(value) in outer:
        return None
    outer = outer | {id(value)}
    if type(value) is SimpleNamespace:
        return SimpleNamespace(**{name: _blank(item, outer) for name, item in vars(value).items()})
    if type(value) in (list, tuple, deque):
        return type(value)(_blank(item, outer) for item in value)
    if isinstance(value, dict):
        blank = copy.copy(value)
        for key, item in value.items():
            blank[key] = _blank(item, outer)
            # A key may be private too. These dicts supply a missing entry themselves, so it can go.
            if type(value) is Counter or (type(value) is defaultdict and value.default_factory is type(item)):
                del blank[key]
        return blank
    return value


def _list_namesakes(variables: Variables) -> Iterator[VariableHandle]:
    """Yield the module variables that the code only seems to mention.

    For example, ``config.private`` looks like a mention of the variable ``private`` in any reached module.
    """
    tails = defaultdict[int, list[str]](list)  # by the address of a module's namespace
    for handle in variables.handles.values():
        for part in list_parts(handle.read(), variables.code.is_users_class):
            if type(part) is ModuleType:
                tails[id(vars(part))] += [x.tail for x in handle.uses] if part is handle.read() else ["?"]
    for module in variables.code.list_inner_imports():
        tails[id(vars(module))].append("?")
    for handle in variables.handles.values():
        holder, name = handle.key
        found = [re.match(r"\.(\w+) ", tail) for tail in tails.get(holder, ())]
        # If the module itself is passed on, any of its variables may be read.
        names = {match[1] if match else name for match in found}
        is_data = not (callable(handle.read()) or type(handle.read()) is ModuleType)
        if found and name not in names and is_data and not variables.code.mentions_global(holder, name):
            yield handle
