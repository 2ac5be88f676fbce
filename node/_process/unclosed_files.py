"""Complete the files that the user's code has left open, without tearing Python down."""

from __future__ import annotations

import gc
import io
import sys
from typing import Any

from vicinal.node.protocol._user_code import is_user_file
from vicinal.node.protocol.imports import requested_user_modules

# What these packages close is no output: temporary files, generators, event loops and their transports.
_LEFT_ALONE = ("tempfile", "builtins", "asyncio", "uvloop")
# The garbage collector lists this object until somebody calls ``gc.freeze``.
_marker: list[object] | None = None


def skip_frozen_objects() -> None:
    """Declare that none of the objects frozen so far is the user's, which makes the search cheap."""
    global _marker
    _marker = []


def complete_files_if_user_code_ran() -> None:
    """Call ``complete_files`` as the last exit handler of a process that has imported the user's code."""
    if requested_user_modules:
        complete_files()
        gc.freeze()  # skip the full garbage collections at interpreter exit


def complete_files() -> None:
    """Flush files and close archives, each before the file that it writes to. Print what fails."""
    objects = gc.get_objects()
    if id(_marker) not in map(id, objects):
        gc.unfreeze()
        objects = gc.get_objects()
    kinds = {id(kind): kind for kind in map(type, objects)}  # a class need not be hashable
    closable = {key for key, kind in kinds.items() if _closes_itself(kind)}
    failures = set()
    for file in sorted((x for x in objects if id(type(x)) in closable), key=_count_layers, reverse=True):
        try:
            _complete(file)
        except (ValueError, BrokenPipeError):
            continue  # it is closed, here or at its other end
        except Exception as error:
            name = getattr(file, "name", type(file).__name__)
            failures.add(f"vicinal: an agent could not complete {name}: {error}\n")
    if sys.stderr is not None:
        sys.stderr.write("".join(sorted(failures)))


def _complete(file: Any) -> None:
    if not isinstance(file, io.IOBase):
        file.__del__()
    elif file.closed or not file.writable():  # to close a reader would wait for the thread that reads
        return
    elif type(file).__module__ == "_io":
        file.flush()
    else:
        file.close()


def _closes_itself(kind: type) -> bool:
    """Return whether a library's finalizer would close such an object. The user's may do anything else."""
    bases = kind.__mro__
    owner = next((base for base in bases if "__del__" in vars(base)), None)
    if owner is None or not any("close" in vars(base) for base in bases) or issubclass(kind, io.RawIOBase):
        return False
    package = owner.__module__.partition(".")[0]
    if package in _LEFT_ALONE or kind.__module__ in _LEFT_ALONE:
        return False
    if package in sys.stdlib_module_names:
        return True
    file = getattr(sys.modules.get(owner.__module__), "__file__", None)
    return owner.__module__ != "__main__" and file is not None and not is_user_file(file)


def _count_layers(file: object) -> int:
    """Count the objects that a file writes through."""
    seen = {id(file)}
    todo = [file]
    while todo:
        parts = gc.get_referents(todo.pop())
        for part in parts + gc.get_referents(*(part for part in parts if type(part) is dict)):
            if id(part) not in seen and hasattr(type(part), "write"):
                seen.add(id(part))
                todo.append(part)
    return len(seen)
