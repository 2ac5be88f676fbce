"""Find the user's own classes, whose instances keep their class in messages without ``vicinal.message``.

Sender and receiver must both know a class by its name. That holds for a class at the top level of a module,
and for one that the agent's code or inputs referred to when it started. It does not hold for a class that is
defined inside an agent.
"""

import contextlib
import functools
import sys
import types
from collections import deque
from collections.abc import Iterator
from itertools import islice
from typing import Any

from vicinal.node._user_code.instance_dict import read_instance_dict
from vicinal.node._user_code.nested_code import list_nested_code
from vicinal.node._user_code.source_files import is_users_module

_LAZY_IMPORT = getattr(types, "LazyImportType", None)  # new in Python 3.15
_SCALAR_TYPES = frozenset({float, int, str, bytes, bool, type(None)})
_CONTAINERS = (list, tuple, set, frozenset, dict)
# Arbitrary limits of the search, in one container and in all. In large data, the first items usually have all
# the classes.
_MAX_SEARCHED_ITEMS = 200
_MAX_SEARCHED_VALUES = 5000


def is_own_class(cls: type) -> bool:
    """Return whether a class was defined by the user's code, and not by an installed package."""
    return cls.__module__ not in sys.modules or is_users_module(cls.__module__)


def look_up_class(name: str) -> Any:
    """Return what ``module:qualname`` stands for in one of the user's imported modules, or None."""
    module, _, path = name.partition(":")
    if not is_users_module(module):
        return None
    found = sys.modules.get(module)
    for attribute in path.split("."):
        found = (read_instance_dict(found) or {}).get(attribute)
    return found


def resolve_lazy_imports() -> None:
    """Import what the user's modules have put off with ``lazy``. Those imports may define classes."""
    if _LAZY_IMPORT is None:
        return
    searched: set[str] = set()
    while names := [name for name in list(sys.modules) if name not in searched]:
        searched.update(names)
        for module in (sys.modules[name] for name in names if is_users_module(name)):
            for variable, value in list((read_instance_dict(module) or {}).items()):
                if type(value) is _LAZY_IMPORT:
                    with contextlib.suppress(ImportError):  # it is raised again where the name is used
                        getattr(module, variable)


def list_module_classes() -> Iterator[type]:
    """Yield the classes at the top level of the user's imported modules."""
    for name in filter(is_users_module, list(sys.modules)):
        values = list((read_instance_dict(sys.modules[name]) or {}).values())
        yield from (value for value in values if issubclass(type(value), type))


def list_reachable_classes(root: object) -> Iterator[type]:
    """Yield the user's classes that a function, a class or some data holds. None of the user's code runs."""
    pending: deque[Any] = deque([root])
    seen: dict[int, object] = {}  # holding the values keeps their ids from being reused
    while pending and len(seen) < _MAX_SEARCHED_VALUES:
        value = pending.popleft()
        if type(value) in _SCALAR_TYPES or id(value) in seen:
            continue
        seen[id(value)] = value
        if issubclass(type(value), type) and is_own_class(value):
            yield value
        pending += _list_parts(value)


def _list_parts(value: Any) -> list[Any]:
    kind = type(value)
    if kind is types.FunctionType:
        return _list_variables(value)
    if kind is types.CellType:
        with contextlib.suppress(ValueError):  # it is still empty
            return [value.cell_contents]
    if kind is types.MethodType:
        return [value.__func__, value.__self__]
    if kind in (staticmethod, classmethod):
        return [value.__func__]
    if kind is functools.partial:
        return [value.func, value.args, value.keywords]
    if issubclass(kind, type):
        return [*value.__bases__, *vars(value).values()] if is_own_class(value) else []
    parts: list[Any] = [kind, read_instance_dict(value)] if is_own_class(kind) else []
    container: Any = next((base for base in _CONTAINERS if issubclass(kind, base)), None)
    if container is not None:
        views = (dict.keys(value), dict.values(value)) if container is dict else (container.__iter__(value),)
        for view in views:
            items = list(islice(view, _MAX_SEARCHED_ITEMS))
            parts += () if _SCALAR_TYPES.issuperset(map(type, items)) else items
    return parts


def _list_variables(function: Any) -> list[Any]:
    """Return what a function's closure, defaults and globals hold. A library's globals are left out."""
    variables = [*(function.__closure__ or ()), function.__defaults__, function.__kwdefaults__]
    if function.__module__ not in sys.modules or is_users_module(function.__module__):
        names = {name: None for code in list_nested_code(function.__code__) for name in code.co_names}
        variables += map(function.__globals__.get, names)
    return variables
