"""Find the installed libraries that still hold objects of a program after it has exited or crashed.

A real restart imports every library again, but a simulated one keeps most of them. So a library may carry
state over, such as the jobs of a scheduler. If a run fails, its message names these libraries as a possible
cause. The objects of an ended execution are called *leftovers*.
"""

import contextlib
import enum
import gc
import inspect
import logging
import sys
import weakref
from collections import deque
from collections.abc import Collection, Iterable
from types import FrameType, FunctionType, ModuleType
from typing import Any

from vicinal._explore.interception.callers import REAL_PACKAGES
from vicinal.node._user_code.source_files import is_user_file

_MAX_OBJECTS = 20_000  # arbitrary; this many are searched for each library, after every run that fails
_DEAD_ENDS = (ModuleType, FrameType, logging.Logger)  # not searched, because they refer to everything
_left = weakref.WeakValueDictionary[int, object]()  # the leftovers that are still alive, by id


class ExecutionMark:
    """Marks the objects of one execution of a program.

    Its sockets and streams refer to the mark, and after it has ended so do its globals.
    """


def note_leftovers(mark: ExecutionMark, namespaces: Iterable[dict[str, Any]]) -> set[int]:
    """Remember the mark and the globals of an execution that has ended, and return their ids."""
    objects: list[object] = [mark]
    for namespace in namespaces:
        namespace["__vicinal_ended__"] = mark
        objects += namespace.values()
    for one in objects:
        with contextlib.suppress(TypeError):  # numbers, lists and the like have no weak references
            _left[id(one)] = one
    return {*map(id, objects)}


def name_package(value: object) -> str:
    """Return the top-level package of a module, class or function, or else that of the object's class."""
    if issubclass(type(value), ModuleType):
        name = object.__getattribute__(value, "__dict__").get("__name__")  # `vars` would load a lazy module
    else:
        name = (value if issubclass(type(value), type | FunctionType) else type(value)).__module__
    return str(name).partition(".")[0]


def list_holders(packages: Collection[str], ignored: Collection[int]) -> list[str]:
    """Return those of the packages that are installed libraries and hold leftovers.

    Args:
        ignored: the ids of the leftovers that do not count.
    """
    namespaces = {
        name: object.__getattribute__(module, "__dict__")
        for name, module in sys.modules.copy().items()
        if issubclass(type(module), ModuleType)
    }
    holders = []
    for package in sorted({*packages} - sys.stdlib_module_names - REAL_PACKAGES - {"pytest"}):
        own = [namespace for name, namespace in namespaces.items() if name.partition(".")[0] == package]
        if any(is_user_file(namespace.get("__file__") or "<none>") for namespace in own):
            continue
        roots = [value for namespace in own for value in namespace.values()]
        if _reaches_leftover(package, roots, {*map(id, namespaces.values())}, ignored):
            holders.append(package)
    return holders


def _reaches_leftover(package: str, roots: list[object], seen: set[int], ignored: Collection[int]) -> bool:
    """Return whether a library's globals lead to a leftover, searching breadth first.

    The mark of an execution counts, and so does an instance of one of the library's own classes. A class, an
    enum member or a global that the program has merely imported from the library does not.
    """
    imported = {*map(id, roots)}
    waiting = deque(roots)
    limit = len(seen) + _MAX_OBJECTS
    while waiting and len(seen) < limit:
        one = waiting.popleft()
        if id(one) in seen:
            continue
        seen.add(id(one))
        kind = type(one)
        if id(one) in _left and id(one) not in ignored:
            is_constant = id(one) in imported or issubclass(kind, type | enum.Enum)
            if kind is ExecutionMark or (name_package(kind) == package and not is_constant):
                return True
        if name_package(kind) == "vicinal":
            waiting.append(inspect.getattr_static(one, "program_mark", None))
        elif not issubclass(kind, _DEAD_ENDS):
            waiting.extend(filter(gc.is_tracked, gc.get_referents(one)))
    return False
