"""Complete the files that the user's code has left open, without tearing Python down."""

from __future__ import annotations

import gc
import io
import sys
from typing import TYPE_CHECKING, Any

from vicinal.node.protocol._user_code import is_user_file
from vicinal.node.protocol.imports import is_in_requested_package

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

# What these packages close is no output: temporary files, event loops and their transports.
_LEFT_ALONE = ("tempfile", "asyncio", "uvloop")
# The garbage collector lists this object until somebody calls ``gc.freeze``.
_marker: list[object] | None = None


def skip_frozen_objects() -> None:
    """Declare that none of the objects frozen so far is the user's, which makes the search cheap."""
    global _marker
    _marker = []


def complete_files() -> None:
    """Complete all files of a process that is about to end."""
    objects = gc.get_objects()
    if id(_marker) not in map(id, objects):
        gc.unfreeze()
        objects = gc.get_objects()
    complete_in_order(select_files(objects))


def select_files(objects: Sequence[object]) -> list[object]:
    """Return those objects that a library's finalizer would close."""
    kinds = {id(kind): kind for kind in map(type, objects)}  # a class need not be hashable
    closable = {key for key, kind in kinds.items() if _closes_itself(kind)}
    return [x for x in objects if id(type(x)) in closable]


def complete_in_order(files: Iterable[object]) -> None:
    """Flush files and close archives, each before the file that it writes to. Print what fails."""
    failures = set()
    for file in sorted(files, key=_count_layers, reverse=True):
        try:
            _complete(file)
        except (ValueError, BrokenPipeError):
            continue  # it is closed, here or at its other end
        except Exception as error:
            name = getattr(file, "name", type(file).__name__)
            failures.add(f"vicinal: an agent could not complete {name}: {error}\n")
    if failures and sys.stderr is not None:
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
    if not (_find_method(kind, "__del__") and _find_method(kind, "close")):
        return False
    is_generator = _find_method(kind, "throw") is not None
    package = str(kind.__module__).partition(".")[0]
    if is_generator or package in _LEFT_ALONE or issubclass(kind, io.RawIOBase):
        return False
    return not has_users_finalizer(kind)  # last, because it reads the disk


def has_users_finalizer(kind: type) -> bool:
    """Return whether the user has written the ``__del__`` of a class, which may then do anything."""
    finalizer = _find_method(kind, "__del__")
    if (code := getattr(finalizer, "__code__", None)) is None:
        return False
    return is_in_requested_package(finalizer.__module__) or is_user_file(code.co_filename)


def _find_method(kind: type, name: str) -> object:
    """Look a method up without running any code of the class."""
    return next((vars(base)[name] for base in kind.__mro__ if name in vars(base)), None)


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
