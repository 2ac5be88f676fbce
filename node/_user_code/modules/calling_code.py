"""Find the assignments to a module's variables by reading the bytecode of the calling program.

Suppose that a variable differs from its file when vicinal first sees the module. Either the program has
assigned it, or the file was edited after the import. Python keeps neither the imported source nor the initial
values, so only the program's own code can tell which.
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

# These set the attribute that their second argument names. "object" stands for ``mock.patch.object``.
_SETTERS = ("setattr", "object")
_SKIPPED_STEPS = ("EXTENDED_ARG", "PUSH_NULL")


def find_names_set_by_callers(module: ModuleType) -> set[str]:
    """Return the names of a module's variables that the program has set before this call.

    This looks for ``module.NAME = ...`` and ``setattr(module, "NAME", ...)`` in the calling functions, the
    script and a notebook's cells. A ``reload(module)`` cancels the assignments before it.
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
            # If the variable does not hold the assigned constant, this branch was not taken.
            is_constant = value.opname in CONSTANT_LOADS and not load.is_jump_target
            held = variables.get(use.argval)
            if not is_constant or (type(held) is type(value.argval) and held == value.argval):
                names.add(use.argval)
    return names & variables.keys()


def _list_executed_code(module: ModuleType) -> Iterator[tuple[CodeType, int, set[str]]]:
    """Yield each piece of the program's code that can refer to a module.

    Each comes with the offset up to which it has run, and with its names for the module. A notebook's cells
    come first, in their order, and a function comes after its callers.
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
    """Return the names by which code with these variables can refer to a module.

    For ``package.module``, that includes ``module`` if ``package`` is one of the variables.
    """
    package, *inner = module.__name__.split(".")
    names = {name for name, value in variables.items() if value is module}
    return names | set(inner[-1:]) if package in variables else names
