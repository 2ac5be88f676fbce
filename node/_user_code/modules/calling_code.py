"""Read from the program's own code which variables of a module it has assigned.

Python keeps neither the text from which a module was imported nor its first values. So for the time before
vicinal first sees a module, nothing else tells an assignment from an edit of the file.
"""

import ast
import contextlib
import dis
import sys
import traceback
from collections.abc import Iterator, Mapping
from types import CodeType, ModuleType
from typing import Any

from vicinal.node._user_code.nested_code import CONSTANT_LOADS
from vicinal.node._user_code.source_files import is_user_file

# These set the attribute that their second argument names. "object" is that of ``unittest.mock.patch``.
_SETTERS = ("setattr", "object")
_SKIPPED_STEPS = ("EXTENDED_ARG", "PUSH_NULL")


def find_names_set_by_callers(module: ModuleType) -> set[str]:
    """Return each ``NAME`` of a ``module.NAME = ...`` or ``setattr(module, "NAME", ...)`` that precedes this
    call in a calling function, in the script or in a notebook's cell, without a ``reload(module)`` between.
    """
    names: set[str] = set()
    variables = vars(module)
    for code, end, owners in _list_executed_code(module):
        steps = [x for x in dis.get_instructions(code) if x.offset < end and x.opname not in _SKIPPED_STEPS]
        for value, load, use in zip(steps, steps[1:], steps[2:], strict=False):
            # One instruction may load two variables.
            if "LOAD" not in load.opname or load.argrepr.rpartition(" ")[2] not in owners:
                continue
            if value.argval == "reload":
                names.clear()
            if use.opname != "STORE_ATTR" and not (use.opname == "LOAD_CONST" and value.argval in _SETTERS):
                continue
            # A constant that the variable does not hold stands in a branch that was not taken.
            is_constant = value.opname in CONSTANT_LOADS and not load.is_jump_target
            held = variables.get(use.argval)
            if not is_constant or (type(held) is type(value.argval) and held == value.argval):
                names.add(use.argval)
    return names & variables.keys()


def _list_executed_code(module: ModuleType) -> Iterator[tuple[CodeType, int, set[str]]]:
    """Yield the code that knows a module, the offset up to which it has run, and its names for the module.
    Code comes after the cells that have preceded it, and after its callers.
    """
    if (shell := getattr(sys.modules.get("IPython"), "get_ipython", lambda: None)()) is not None:
        owners = _name_module(module, dict(shell.user_ns))
        for cell in shell.history_manager.input_hist_parsed:
            if any(owner in cell for owner in owners):
                with contextlib.suppress(SyntaxError):  # then it has not run
                    yield compile(cell, "<cell>", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT), sys.maxsize, owners
    for innermost in sys._current_frames().values():  # within an event loop, a run has a thread of its own
        for frame, _ in reversed(list(traceback.walk_stack(innermost))):
            is_users = frame.f_globals.get("__name__") == "__main__" or is_user_file(frame.f_code.co_filename)
            if is_users and (owners := _name_module(module, {**frame.f_globals, **frame.f_locals})):
                yield frame.f_code, frame.f_lasti, owners


def _name_module(module: ModuleType, variables: Mapping[str, Any]) -> set[str]:
    """Return the variables that hold a module, and its name within its package if a variable holds that."""
    package, *inner = module.__name__.split(".")
    names = {name for name, value in variables.items() if value is module}
    return names | set(inner[-1:]) if package in variables else names
