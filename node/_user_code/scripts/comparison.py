"""Hash an object so that an equal one in another module and process has the same digest.

This checks that a new import gives the same values as the program has. Unlike the digests of
``shared_state``, these cover all of a value. They also cover the code of the user's functions and classes,
but not its position in a file.
"""

import copyreg
import dis
import functools
import hashlib
import io
import logging
import re
import sys
from collections.abc import Iterable, Iterator
from enum import Enum
from types import CodeType, FunctionType, MappingProxyType, ModuleType
from typing import Any

import numpy as np

from vicinal.node._user_code.records import is_hash_of_attrs
from vicinal.node._user_code.shared_state.contents import list_member_attributes
from vicinal.node._user_code.shared_state.variables import read_cell
from vicinal.node._user_code.source_files import is_users_module

SCALARS = (bool, int, float, complex, str, bytes, type(None))
# Some functions of these modules have no usable ``__module__``, since they are methods or written in C.
_ANONYMOUS_HOMES = ("random", "numpy", "numpy.random", "scipy.special")
# These instructions depend on the code around a function, such as whether the same cell imports a module that
# the function calls.
_INCIDENTAL_STEPS = ("PUSH_NULL", "NOP", "NOT_TAKEN", "EXTENDED_ARG", "JUMP_FORWARD")
_LAST_STEPS = ("RETURN_VALUE", "RAISE_VARARGS", "RERAISE")
# Python's own members of a class, such as `__annotate_func__`, which evaluates its hints.
_INTERNAL_MEMBER = re.compile(r"__\w+__|_abc_\w+")


def find_import(value: object) -> tuple[str, str] | None:
    """Return the module and name under which a function or class can be imported, unless it is a script's."""
    name = getattr(value, "__name__", None) if callable(value) else None
    home = getattr(value, "__module__", None)
    if isinstance(name, str) and home != "__main__":
        for module in (str(home).partition(".")[0], str(home), *_ANONYMOUS_HOMES):
            if getattr(sys.modules.get(module), "__dict__", {}).get(name) is value:
                return module, name
    return None


def is_pandas(value: object, *names: str) -> bool:
    """Return whether a value's class is one of these of pandas."""
    return any(type(value) is getattr(sys.modules.get("pandas"), name, None) for name in names)


def list_members(cls: type) -> dict[str, object]:
    """Return the methods and attributes that the user has given a class."""
    if issubclass(cls, Enum):
        methods = {name: x for name, x in vars(cls).items() if hasattr(type(x), "__get__")}
        return methods | dict(cls.__members__)
    return {
        name: member
        for name, member in vars(cls).items()
        if not _INTERNAL_MEMBER.fullmatch(name) or (callable(member) and not name.startswith("__annotate"))
    }


def digest_object(value: object) -> str:
    """Return the digest of a value."""
    return _Digester().digest(value)


class _Digester:
    def __init__(self) -> None:
        # By id; holding the objects keeps their ids from being reused.
        self._known: dict[int, tuple[object, str]] = {}

    def digest(self, value: Any) -> str:
        if type(value) in SCALARS:
            return hex(value) if type(value) is int else repr(value)  # `repr` refuses long integers
        if id(value) not in self._known:
            self._known[id(value)] = value, "a cycle"
            parts = [type(value).__name__, *map(self.digest, self._list_parts(value))]
            self._known[id(value)] = value, hashlib.sha256(ascii(parts).encode()).hexdigest()
        return self._known[id(value)][1]

    def _list_parts(self, value: Any) -> Iterable[object]:
        kind = type(value)
        if kind in (list, tuple):
            return list(value)
        if kind in (dict, MappingProxyType):
            return list(value.items())
        if kind in (set, frozenset):
            return sorted(map(self.digest, value))
        if isinstance(value, ModuleType):
            return [value.__name__]
        if (home := find_import(value)) and not is_users_module(home[0]):
            return home[0].partition(".")[0], home[1]
        if kind is CodeType:
            return value.co_names if is_hash_of_attrs(value) else _list_steps(value)
        if kind is FunctionType:
            cells = list(map(read_cell, value.__closure__ or ()))
            return value.__code__, value.__defaults__, value.__kwdefaults__, cells, vars(value)
        if isinstance(value, type):
            return _list_class_parts(value)
        return _list_instance_parts(value)


def _list_steps(code: CodeType) -> list[object]:
    """Return the parameters and instructions of some code, in a form that ignores the compiler's layout.

    The instructions are listed from each branch to the next. Unconditional jumps are followed, since the
    compiler replaces some of them by a copy of their target.
    """
    bytecode: Any = dis.Bytecode(code)
    steps = list(bytecode)
    indices = {step.offset: k for k, step in enumerate(steps)}
    starts = list(dict.fromkeys([0, *(indices[entry.target] for entry in bytecode.exception_entries)]))
    parts: list[object] = [code.co_varnames, code.co_argcount, code.co_kwonlyargcount]
    for k in starts:
        while steps[k].opcode not in dis.hasjrel or steps[k].opname == "JUMP_FORWARD":
            step = steps[k]
            if step.opname not in _INCIDENTAL_STEPS:
                parts += [step.opname, step.argval]
            if step.opname.startswith(_LAST_STEPS):
                break
            k = indices[step.argval] if step.opname == "JUMP_FORWARD" else k + 1
        else:
            branches = [indices[steps[k].argval]]
            if not steps[k].opname.startswith("JUMP_BACKWARD"):
                branches.append(k + 1)
            starts += [branch for branch in dict.fromkeys(branches) if branch not in starts]
            parts += [steps[k].opname, *map(starts.index, branches)]
    return parts


def _list_class_parts(cls: type) -> list[object]:
    if not is_users_module(cls.__module__):
        return [cls.__qualname__]
    fields = getattr(cls, "__pydantic_fields__", {}).items()
    defaults = [(name, field.default, field.default_factory, field.metadata) for name, field in fields]
    return [cls.__name__, cls.__bases__, list_members(cls), defaults]


def _list_instance_parts(value: Any) -> Iterable[object]:
    kind = type(value)
    if isinstance(value, logging.Logger | io.IOBase):  # each process has its own
        return ()
    if isinstance(value, Enum):
        return kind, value.name, value.value, [x for x in list_member_attributes(kind) if x[0] == value.name]
    if kind is np.ndarray:
        return value.dtype.str, value.shape, value.tolist() if value.dtype.hasobject else value.tobytes()
    if issubclass(kind, getattr(sys.modules.get("networkx"), "Graph", ())):  # it caches its views
        senders = {node: list(others) for node, others in getattr(value, "pred", {}).items()}
        return value.graph, dict(value.nodes(data=True)), dict(value.adjacency()), senders
    # Its pickle varies, since pandas caches columns and merges its blocks at any time.
    if is_pandas(value, "DataFrame", "Series"):
        frame = value if value.ndim == 2 else value.to_frame()
        return frame.to_dict("tight"), list(map(str, frame.dtypes))
    if kind is functools.partial:  # its pickle changes once anyone has read its `__dict__`
        return value.func, value.args, value.keywords, vars(value)
    if kind is property:
        return value.fget, value.fset
    if kind is functools.cached_property:
        return [value.func]
    if kind in (staticmethod, classmethod) or hasattr(kind, "cache_clear"):
        return [value.__wrapped__]
    return _list_pickled_parts(value)


def _list_pickled_parts(value: Any) -> Iterable[object]:
    kind = type(value)
    if kind.__module__ != "itertools":  # pickling those is deprecated
        try:
            reduce = copyreg.dispatch_table.get(kind)
            recipe = value.__reduce_ex__(4) if reduce is None else reduce(value)
            return [list(part) if isinstance(part, Iterator) else part for part in recipe]
        except Exception:  # locks and the like raise any exception; use their `repr`
            pass
    return [re.sub(r"0x\w+|\w+\.(?=[A-Za-z_])", "", repr(value))]  # without addresses and modules
