"""Keep Python's garbage collector from breaking the archives that the user's code has left open.

The collector finalizes a cycle, such as a module with its functions, in no useful order. It may close a gzip
file before the text that is written to it, or after the file below it. A runner's host never gets that far.
"""

import atexit
import contextlib
import functools
import gc
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from types import FunctionType, GeneratorType, ModuleType

from vicinal.node._process.unclosed_files import (
    ARCHIVE_PACKAGES,
    complete_in_order,
    has_users_finalizer,
    select_files,
)
from vicinal.node._user_code.source_files import is_user_file


@functools.cache
def close_archives_at_exit() -> None:
    """Close the archives after the last exit handler, unless the user's finalizers may still need them."""
    atexit.register(_AfterExitHandlers())


class _AfterExitHandlers:
    """A handler that acts when Python frees it, which is after all handlers have run."""

    _was_called = False  # a forked child may free the handlers without calling them

    def __call__(self) -> None:
        self._was_called = True

    def __del__(self) -> None:
        if self._was_called:
            objects = gc.get_objects()
            if (layers := _select_layers(objects)) and not _may_run_users_code(objects):
                complete_in_order(layers)


@contextlib.contextmanager
def free_archives_last() -> Iterator[Callable[[Iterable[object]], None]]:
    """Yield a function that takes objects which are garbage after the block, such as a copy of a script.

    Their archives outlive the collection, and are then freed from the outside in. None is closed by force,
    because a module may use it too.
    """
    layers: list[object] = []
    try:
        yield lambda garbage: layers.extend(_select_layers(_list_contents(garbage)))
    finally:
        if layers:
            gc.collect()
            layers.clear()


def _select_layers(objects: Sequence[object]) -> list[object]:
    """Return the archives and the plain files among these objects, or nothing if there is no archive."""
    files = [(type(file).__module__.partition(".")[0], file) for file in select_files(objects)]
    archives = [file for package, file in files if package in ARCHIVE_PACKAGES]
    return archives + [file for package, file in files if package == "_io"] if archives else []


def _may_run_users_code(objects: Sequence[object]) -> bool:
    """Return whether freeing these objects would run a ``__del__`` or a ``finally`` block of the user."""
    kinds = {id(kind): kind for kind in map(type, objects)}.values()
    if any(map(has_users_finalizer, kinds)):
        return True
    frames = (x.gi_frame for x in objects if type(x) is GeneratorType)
    return any(frame is not None and is_user_file(frame.f_code.co_filename) for frame in frames)


def _list_contents(roots: Iterable[object]) -> list[object]:
    """Return what these objects refer to, however indirectly, but not through an imported module."""
    found: dict[int, object] = {}
    todo = list(roots)
    while todo:
        if id(thing := todo.pop()) not in found and not _is_imported(thing):
            found[id(thing)] = thing
            todo += filter(gc.is_tracked, gc.get_referents(thing))
    return list(found.values())


def _is_imported(thing: object) -> bool:
    if type(thing) is FunctionType:
        module = sys.modules.get(thing.__globals__.get("__name__", ""))
        return getattr(module, "__dict__", None) is thing.__globals__
    if issubclass(type(thing), type):
        return thing.__module__ != "__main__"
    return issubclass(type(thing), ModuleType) or thing is sys.modules["builtins"].__dict__
