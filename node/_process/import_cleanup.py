"""Keep a host from running the cleanup that the user's modules register at import.

The caller has imported the same modules, and runs that cleanup once, at its own end. If each agent did so
too, it might delete what the caller still needs.
"""

import atexit
import sys
import tempfile
import weakref
from collections.abc import Callable
from types import FrameType
from typing import Any

from vicinal.node._user_code.imports import is_in_requested_package
from vicinal.node._user_code.source_files import format_location, is_user_file


def leave_cleanup_to_caller(warn: Callable[[str], None]) -> None:
    """From now on, ignore the exit handlers and finalizers that the user's modules register at import.

    A library's handlers stay, because they save what the agents give to a module's logger or writer.
    """
    register, finalize = atexit.register, weakref.finalize.__init__

    def register_handler(function: Any, /, *args: Any, **kwargs: Any) -> Any:
        caller = sys._getframe(1)
        if not (callable(function) and _is_users(caller) and _is_in_users_import(caller)):
            return register(function, *args, **kwargs)
        warn(
            f"an exit handler that is registered at import"
            f"{format_location(caller.f_code.co_filename, caller.f_lineno)} does not run in the agents' "
            "processes; if it should, register it inside the function"
        )
        return function

    def register_finalizer(self: Any, obj: Any, func: Any, /, *args: Any, **kwargs: Any) -> None:
        finalize(self, obj, func, *args, **kwargs)
        # A folder that is still in use may hold what an agent has written, and its result may name it.
        if issubclass(type(obj), tempfile.TemporaryDirectory) or _is_in_users_import(sys._getframe(1)):
            self.atexit = False

    # These belong to the fork server. Its exit handlers must stay: logging has one for all later loggers.
    for finalizer in list(weakref.finalize._registry):  # type: ignore[attr-defined]
        finalizer.atexit = False
    atexit.register = register_handler
    weakref.finalize.__init__ = register_finalizer  # type: ignore[method-assign]


def _is_users(frame: FrameType) -> bool:
    return is_in_requested_package(frame.f_globals.get("__name__")) or is_user_file(frame.f_code.co_filename)


def _is_in_users_import(frame: FrameType) -> bool:
    """Return whether the innermost module that is being imported is the user's."""
    while (outer := frame.f_back) is not None:
        if frame.f_code.co_name == "<module>" and outer.f_code.co_name == "_call_with_frames_removed":
            return _is_users(frame)
        frame = outer
    return False
