"""Ask a new process whether importing the user's modules brings a patch about.

A module may extend a library as it is imported, and then does so in the agents' processes too. This uses no
temporary file and not ``subprocess.run``, since those are just what tests patch.
"""

import contextlib
import functools
import importlib
import io
import json
import logging
import multiprocessing.process
import os
import subprocess
import sys
from collections.abc import Sequence
from types import FunctionType
from typing import Any

from vicinal.node._user_code.importable import list_own_import_roots
from vicinal.node._user_code.imports import extend_import_path
from vicinal.node._user_code.scripts.main_guard import find_guarded_script, import_script
from vicinal.node._user_code.shared_state.contents import holds_mock
from vicinal.node._user_code.shared_state.variables import SCRIPT_MODULES, Variable, list_wrapped
from vicinal.node._user_code.source_files import is_users_module

# Seconds for the imports, as for those of an agent's process.
_TIMEOUT = 60.0
# Values of these types are compared, and others only by their names.
CONSTANT_TYPES = (type(None), bool, int, float, str, bytes)

_is_answering = False


def list_missing_after_import(
    variables: Sequence[Variable], modules: Sequence[str], *, with_script: bool
) -> list[Variable]:
    """Return the variables that hold something else in a process that has imported these modules.

    Args:
        with_script: whether it first imports a script that has a guard, as the worker of a pool does.
    """
    if _is_answering:  # a module starts a run as it is imported, and would do so in each further process
        os._exit(1)
    answer = _ask(
        {
            "path": [*map(str, sys.path)],
            "roots": list_own_import_roots(),
            "arguments": sys.argv,
            "script": find_guarded_script() if with_script else {},
            "modules": modules,
            "variables": [(x.module, x.path) for x in variables],
        }
    )
    if not answer:
        return list(variables)
    return [x for x, there in zip(variables, json.loads(answer), strict=True) if _identify(x.value) != there]


def _ask(request: dict[str, Any]) -> bytes:
    """Return the answer of a new process, or nothing if it fails or cannot be started."""
    if type(subprocess.Popen) is not type or subprocess.Popen.__module__ != "subprocess":
        return b""
    command = [sys.executable, "-B", "-P", "-c", f"import {__name__} as m; m.answer_request()"]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL) as process:
        try:
            return process.communicate(json.dumps(request).encode(), _TIMEOUT)[0]
        except subprocess.TimeoutExpired:
            return b""
        finally:
            process.kill()


def _identify(value: Any) -> str:
    """Return a text that tells a patch from what it replaces, and is the same in each process."""
    if holds_mock(value, lambda cls: is_users_module(cls.__module__)):
        return "a mock"
    if type(value) in CONSTANT_TYPES:
        return repr(value)
    if type(value) is FunctionType:
        code = value.__code__
        return f"{_name_module(value.__globals__.get('__name__'))} {code.co_qualname} {code.co_firstlineno}"
    if wrapped := [value.func] if type(value) is functools.partial else list_wrapped(value):
        return _identify(wrapped[0])
    named = value if hasattr(value, "__qualname__") else type(value)
    return f"{_name_module(getattr(named, '__module__', None))} {named.__qualname__}"


def _name_module(name: object) -> object:
    return "__main__" if name in SCRIPT_MODULES else name


def _look_up(module: str, path: Sequence[str]) -> str | None:
    try:
        value: Any = importlib.import_module(module)
        for name in path:
            value = value[name] if value is sys.modules else vars(value)[name]
    except ImportError, KeyError:
        return None
    return _identify(value)


def answer_request() -> None:
    """Answer the request on standard input, and end the process."""
    global _is_answering
    _is_answering = True
    try:
        request = json.load(sys.stdin)
        answer = os.dup(1)
        os.dup2(2, 1)  # the modules may print
        # A module must not empty the caller's log.
        handler_class: Any = logging.FileHandler
        handler_class._open = lambda handler: io.StringIO()
        sys.path[:], sys.argv[:] = request["path"], request["arguments"]
        # A guard may ask `current_process` or `parent_process` whether this is a worker.
        processes: Any = multiprocessing.process
        processes._parent_process = processes.current_process()
        import_script({**request["script"], "name": "SpawnProcess-1"})
        extend_import_path(request["roots"])
        for module in request["modules"]:
            with contextlib.suppress(ImportError):  # agents get a copy of such a module's code
                importlib.import_module(module)
        os.write(answer, json.dumps([_look_up(*variable) for variable in request["variables"]]).encode())
    finally:
        os._exit(0)  # without the user's threads and exit handlers; a missing answer shows a failure
