"""Import the user's modules again after an edit, so that a long-lived process runs the code on disk."""

from __future__ import annotations

import contextlib
import importlib
import importlib.util
import io
import os
import struct
import sys
from collections.abc import Iterable
from importlib.machinery import ModuleSpec, SourceFileLoader
from pathlib import Path
from types import ModuleType

from vicinal.broker._system.import_time import FILE_CLOCK_LAG_NS, IMPORTED_AT_NS
from vicinal.interface import plugins
from vicinal.node.protocol.imports import RELOADED_MARKER, import_object, refresh_import_caches
from vicinal.topologies._files.snapshot import suspend_snapshot
from vicinal.topologies._user_code.bundle import UserCodeBundle, collect_user_files

# A scenario refers to user code as ``module:name``. For each such reference, this holds a snapshot of its
# files at the last import.
_imported: dict[str, UserCodeBundle] = {}
# The contents of each user file at its last import, for detecting edits. They are stored per file because
# several of the user's classes or functions may depend on the same file.
_contents: dict[Path, bytes] = {}
# The modification times of data files that the user's code mentions, for detecting edits. Contents are not
# compared, because files outside the scenario's `include` list may be large.
_stamps: dict[tuple[str, Path], int] = {}


def record_file_state(name: str, bundle: UserCodeBundle) -> None:
    """Remember the current state of the files that ``module:name`` depends on, to detect later edits. This
    covers data files that its source mentions, even if the scenario does not list them in ``include``.
    """
    watched = _imported.setdefault(name, UserCodeBundle())
    watched.modules |= bundle.modules
    for key, path in bundle.paths.items():
        watched.paths[str(path)] = path
        watched.contents[str(path)] = _contents[path] = bundle.contents[key]
    _stamps.update({(name, path): _file_stamp(path) for path in bundle.mentioned.values()})


def is_in_users_files(text: bytes) -> bool:
    """Return whether this text occurs in a file of the user's code that a scenario has imported."""
    return any(text in content for content in _contents.values())


def _file_stamp(path: Path) -> int:
    return path.stat().st_mtime_ns if path.exists() else 0


def import_or_reload(name: str, folder: Path) -> UserCodeBundle:
    """Import ``module:name``, reloading it and its local imports if any has changed. Return its files.

    Raises:
        ValueError: if it cannot be imported.
    """
    refresh_import_caches()
    bundle, before = collect_user_files([name], folder), _imported.get(name, UserCodeBundle())
    modules = before.modules | bundle.modules
    loaded = {key: sys.modules[key] for key in modules if _is_reloadable(key)}
    outdated = {key for key, path in modules.items() if _drop_outdated_bytecode(path)}
    changed = [
        p for p in bundle.mentioned.values() if _stamps.get((name, p), _file_stamp(p)) != _file_stamp(p)
    ]
    edited = (
        before.list_edited_files()
        or any(key in loaded and modules[key] not in _contents for key in outdated)
        or any(_contents.get(p, bundle.contents[k]) != bundle.contents[k] for k, p in bundle.paths.items())
        or any(not _is_open_output(path, loaded.values()) for path in changed)
    )
    try:
        with suspend_snapshot():
            if edited:
                _imported.pop(name, None)
                _reload(name, loaded)
            import_object(name)
    finally:
        # Remember the files even if the import failed, because some of the modules may have been loaded.
        record_file_state(name, bundle)
    return bundle


def _is_reloadable(name: str) -> bool:
    loader = getattr(sys.modules.get(name), "__loader__", None)
    return isinstance(loader, SourceFileLoader) and Path(loader.path).is_file()


def _is_open_output(path: Path, modules: Iterable[ModuleType]) -> bool:
    """Return whether a variable of these modules holds this file open for writing, as it does a log."""
    files = (x for module in modules for x in list(vars(module).values()) if issubclass(type(x), io.IOBase))
    for file in files:
        with contextlib.suppress(OSError, ValueError):  # it is closed, or is no file on disk
            if file.writable() and os.path.samestat(os.fstat(file.fileno()), path.stat()):
                return True
    return False


def _drop_outdated_bytecode(source: Path) -> bool:
    """Delete bytecode that is older than its source. Return whether it shows that a module which has already
    been imported may have run an earlier text.
    """
    cached = Path(importlib.util.cache_from_source(str(source)))
    if not 0 < _file_stamp(cached) < _file_stamp(source):
        return False
    # An import after the edit would have replaced the bytecode, unless Python may not write it.
    is_kept_current = not sys.dont_write_bytecode and os.access(cached.parent, os.W_OK)
    is_recent = _file_stamp(source) > IMPORTED_AT_NS - FILE_CLOCK_LAG_NS
    may_be_stale = is_kept_current or is_recent or _passes_for_current(cached, source)
    # In a read-only folder the bytecode stays, and Python's own check decides whether it is stale.
    with contextlib.suppress(OSError):
        cached.unlink()
    return may_be_stale


def _passes_for_current(cached: Path, source: Path) -> bool:
    """Return whether Python accepts this bytecode. It compares only the size and whole seconds (PEP 552), so
    it misses a quick edit of one digit.
    """
    try:
        status = source.stat()
        return cached.read_bytes()[8:16] == struct.pack("<II", int(status.st_mtime), status.st_size)
    except OSError:  # another process has just deleted it
        return True


def _reload(name: str, modules: dict[str, ModuleType]) -> None:
    """Import ``name`` again, and rerun the code of any of ``modules`` that it imports.

    The existing module objects are reused, so that the user's references to them stay valid.
    """

    class ReusingLoader(SourceFileLoader):
        def create_module(self, spec: ModuleSpec) -> ModuleType:
            module = modules.pop(spec.name)
            vars(module).clear()
            vars(module).update({"__doc__": None, RELOADED_MARKER: True})
            return module

    class Finder:
        def find_spec(self, key: str, path: object, target: object = None) -> ModuleSpec | None:
            if key not in modules:
                return None
            file = str(modules[key].__file__)
            return importlib.util.spec_from_file_location(key, file, loader=ReusingLoader(key, file))

    for key, module in modules.items():
        del sys.modules[key]
        parent, _, child = key.rpartition(".")
        if getattr(sys.modules.get(parent), child, None) is module:
            # Also remove the module from its parent package's attributes. Otherwise `from parent import
            # child` would not import it again.
            delattr(sys.modules[parent], child)
    plugins.forget_instances()
    sys.meta_path.insert(0, finder := Finder())
    try:
        import_object(name)
    finally:
        sys.meta_path.remove(finder)
