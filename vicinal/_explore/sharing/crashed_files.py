"""Keep a crashed agent from changing files.

A killed process runs no ``finally`` block. A simulation must run them, or the dead agent would keep its
locks, such as that of its database. So it takes away their effect on the disk.
"""

import builtins
import contextlib
import io
import os
import tempfile
from collections.abc import Callable, Iterator
from typing import Any

from vicinal._explore.scheduling.audit import EXEMPT_PACKAGES
from vicinal._explore.scheduling.call_sites import is_called_through
from vicinal._explore.scheduling.running_thread import find_running_loop

_WRITING_FLAGS = os.O_WRONLY | os.O_RDWR | os.O_CREAT
_CHANGES = ("link", "remove", "rename", "replace", "rmdir", "symlink", "truncate", "unlink")


@contextlib.contextmanager
def keep_files_unchanged(loop: object) -> Iterator[None]:
    """In the ``with`` block, drop what the agent of this loop writes anew, renames or deletes."""
    stand_ins: list[tuple[object, str, Callable[..., Any]]] = [
        (builtins, "open", _open_file),
        (io, "open", _open_file),
        (os, "open", _open_descriptor),
        *((os, name, _do_nothing) for name in _CHANGES),
    ]
    with contextlib.ExitStack() as stack:
        for module, name, stand_in in stand_ins:
            real = getattr(module, name)
            diverted = _divert_calls(loop, real, stand_in)
            setattr(module, name, diverted)
            stack.callback(_restore, module, name, diverted, real)
        yield


def _divert_calls(loop: object, real: Callable[..., Any], stand_in: Callable[..., Any]) -> Callable[..., Any]:
    def call(*args: Any, **kwargs: Any) -> Any:
        if find_running_loop() is loop and not is_called_through(EXEMPT_PACKAGES):
            return stand_in(real, *args, **kwargs)
        return real(*args, **kwargs)

    return call


def _restore(module: object, name: str, diverted: object, real: object) -> None:
    if getattr(module, name) is diverted:  # the agent may have ended a patch of its own as it unwound
        setattr(module, name, real)


def _do_nothing(*_: object, **__: object) -> None:
    pass


def _open_file(real: Callable[..., Any], *args: Any, opener: object = None, **kwargs: Any) -> Any:
    """Let ``open`` get its descriptor from ``os.open``."""
    return real(*args, opener=opener or (lambda path, flags: os.open(path, flags, 0o666)), **kwargs)


def _open_descriptor(real: Callable[..., int], path: object, flags: int, *args: Any, **kwargs: Any) -> int:
    if flags & os.O_APPEND or not flags & _WRITING_FLAGS:
        return real(path, flags, *args, **kwargs)
    # The null device would not do, because the agent may change its file's permissions with `os.fchmod`.
    with tempfile.TemporaryFile() as anonymous:
        return os.dup(anonymous.fileno())
