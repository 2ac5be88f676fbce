"""Read from a condition's code what its result cannot show."""

import dis
import inspect
from functools import lru_cache, partial
from itertools import pairwise
from types import CodeType
from typing import TYPE_CHECKING

from vicinal.node._user_code.nested_code import list_nested_code
from vicinal.node._user_code.source_files import is_vicinal_file

if TYPE_CHECKING:
    from vicinal.node._async.conditions import Condition

# These count as assertions, like all functions and methods whose names begin with "assert".
_ASSERTING_FUNCTIONS = ("check_linearizable", "fail")


def _find_code(condition: Condition) -> CodeType | None:
    """Return the code of the Python function or method that a call of the condition runs, or None."""
    function = inspect.unwrap(condition)
    if isinstance(function, partial):
        return _find_code(function.func)
    return getattr(function, "__code__", None) or getattr(type(function).__call__, "__code__", None)


def passes_by_none(condition: Condition) -> bool:
    """Return whether a condition asserts or returns False, and returns nothing else."""
    code = _find_code(condition)
    return code is not None and _passes_by_none(code)


@lru_cache(maxsize=256)  # a search asks again in each run
def _passes_by_none(code: CodeType) -> bool:
    if is_vicinal_file(code.co_filename):
        return True
    returned = set()
    for previous, step in pairwise(dis.get_instructions(code)):
        if step.opname == "RETURN_VALUE":
            returned.add(previous.argrepr if "CONST" in previous.opname else "a computed value")
    can_fail = "False" in returned or any(map(_asserts, list_nested_code(code)))
    return can_fail and returned <= {"None", "False"}


def _asserts(code: CodeType) -> bool:
    if any(name.startswith("assert") or name in _ASSERTING_FUNCTIONS for name in code.co_names):
        return True
    return any(step.opname == "RAISE_VARARGS" for step in dis.get_instructions(code))


def list_examined_attributes(condition: Condition) -> frozenset[str]:
    """Return the attributes whose entries a condition's own code reads, such as ``results`` of ``net``.

    A test for absence, such as ``not net.results``, reads no entry. The code is inspected, so that a
    condition gets the real ``results`` and ``states`` and no stand-ins.
    """
    code = _find_code(condition)
    return frozenset() if code is None else _list_examined_attributes(code)


@lru_cache(maxsize=256)
def _list_examined_attributes(code: CodeType) -> frozenset[str]:
    arguments = set(code.co_varnames[: code.co_argcount]) - {"self"}
    names = set()
    for nested in list_nested_code(code):
        # pytest keeps each part of an assertion in a variable whose name begins with "@py_".
        steps = [x for x in dis.get_instructions(nested) if "@py_" not in x.argrepr]
        for k, (loading, reading) in enumerate(pairwise(steps), 1):
            # One instruction may load two variables.
            loaded = loading.argval[-1:] if isinstance(loading.argval, tuple) else (loading.argval,)
            is_variable = "FAST" in loading.opname or loading.opname == "LOAD_DEREF"
            is_read = reading.opname == "LOAD_ATTR" and is_variable and arguments.issuperset(loaded)
            if is_read and not _tests_absence(steps, k):
                names.add(reading.argval)
    return frozenset(names)


def _tests_absence(steps: list[dis.Instruction], k: int) -> bool:
    """Return whether step k loads x in ``if x``, ``not x``, ``y in x``, ``x == {}`` or ``len(x) == 0``."""
    following = steps[k + 1]
    if "_IF_" in following.opname or following.opname in ("TO_BOOL", "UNARY_NOT", "CONTAINS_OP", "BUILD_MAP"):
        return True
    is_counted = any(step.argval == "len" for step in steps[max(k - 3, 0) : k + 2])
    return is_counted and [step.argval for step in steps[k + 1 : k + 5] if step.argval in (0, "==")] == [
        0,
        "==",
    ]
