"""Import the user's modules again after an edit, so that a long-lived process runs the code on disk."""

from __future__ import annotations

import contextlib
import importlib
import importlib.util
import os
import struct
import sys
import threading
from collections.abc import Iterable, Mapping
from importlib.machinery import ModuleSpec, SourceFileLoader
from pathlib import Path
from types import FunctionType, ModuleType

from vicinal.broker._system.import_time import FILE_CLOCK_LAG_NS, IMPORTED_AT_NS
from vicinal.interface import plugins
from vicinal.interface.errors import format_name_list
from vicinal.node._user_code.given_code import get_imported_modules, has_other_calls_under_way
from vicinal.node.protocol.imports import RELOADED_MARKER, import_object, refresh_import_caches
from vicinal.topologies._files.snapshot import suspend_snapshot
from vicinal.topologies._user_code.assigned_values import has_run_again, list_assigned_variables, note_module
from vicinal.topologies._user_code.bundle import UserCodeBundle, collect_user_files

# A scenario refers to user code as ``module:name``. For each such reference, this holds a snapshot of its
# files at the last import.
_imported: dict[str, UserCodeBundle] = {}
# The contents of each user file at its last import, for detecting edits. They are stored per file because
# several of the user's classes or functions may depend on the same file.
_contents: dict[Path, bytes] = {}
# The program's modules whose place in ``sys.modules`` a copy has taken, because a call was using them.
_displaced: dict[str, ModuleType] = {}
_reloading_lock = threading.RLock()


def record_file_state(name: str, bundle: UserCodeBundle) -> None:
    """Remember the current state of the files that ``module:name`` depends on, to detect later edits."""
    watched = _imported.setdefault(name, UserCodeBundle())
    watched.modules |= bundle.modules
    for key, path in bundle.paths.items():
        watched.paths[str(path)] = path
        watched.contents[str(path)] = _contents[path] = bundle.contents[key]


def is_in_users_files(text: bytes) -> bool:
    """Return whether this text occurs in a file of the user's code that a scenario has imported."""
    return any(text in content for content in _contents.values())


def _file_stamp(path: Path) -> int:
    return path.stat().st_mtime_ns if path.exists() else 0


def import_or_reload(name: str, folder: Path) -> UserCodeBundle:
    """Import ``module:name``, reloading it and its local imports if any has changed. Return its files.

    Raises:
        ValueError: if it cannot be imported, or if a reload would lose a value that the program has assigned.
            The modules are then as they were.
    """
    refresh_import_caches()
    bundle = collect_user_files([name], folder)
    files = _imported.get(name, UserCodeBundle()).modules | bundle.modules
    with suspend_snapshot():
        with _reloading_lock:
            _reload_if_edited(name, bundle, files)
        try:
            import_object(name)
        finally:
            # Remember the files even if the import failed, because some of the modules may have been loaded.
            record_file_state(name, bundle)
            _note_modules(_find_loaded(files), files)
    return bundle


def _find_loaded(names: Iterable[str]) -> dict[str, ModuleType]:
    return {name: sys.modules[name] for name in names if _is_reloadable(name)}


def _is_reloadable(name: str) -> bool:
    loader = getattr(sys.modules.get(name), "__loader__", None)
    return isinstance(loader, SourceFileLoader) and Path(loader.path).is_file()


def _note_modules(modules: Mapping[str, ModuleType], files: Mapping[str, Path]) -> None:
    for key, module in modules.items():
        if files[key] in _contents:
            note_module(module, _contents[files[key]])


def _reload_if_edited(name: str, bundle: UserCodeBundle, files: Mapping[str, Path]) -> None:
    is_in_use = has_other_calls_under_way()
    restored = [] if is_in_use else [key for key in files if key in _displaced]
    for key in restored:
        _register(key, _displaced.pop(key))
    loaded = _find_loaded(files)
    behind = {key for key, path in files.items() if _may_be_behind(loaded.get(key), path)}
    edited = _list_edited_files(name, bundle) | {files[key] for key in (*behind, *restored)}
    if not edited:
        return

    reloaded = {key for key, module in loaded.items() if has_run_again(module)} - behind
    for key in reloaded:
        note_module(loaded[key], files[key].read_bytes())
    root = name.partition(":")[0]
    # Any module may have taken values from another one. Python lists a module after those that it imports.
    outdated = [root] if edited == {files.get(root)} else [key for key in list(sys.modules) if key in loaded]
    if loaded and reloaded.issuperset(outdated):
        return
    displaced = [_displaced[key] for key in files if key in _displaced]
    if assigned := list_assigned_variables([*loaded.values(), *displaced]):
        if reloaded.issuperset(key for key in loaded if key == root or files[key] in edited):
            return
        raise ValueError(_describe_lost_values(name, edited, assigned, outdated))

    _reload(name, loaded, in_place=not is_in_use)
    _imported.pop(name, None)


def _list_edited_files(name: str, bundle: UserCodeBundle) -> set[Path]:
    """Return the modules and included files that have changed since vicinal last read them."""
    edited = set(_imported.get(name, UserCodeBundle()).list_edited_files())
    for key, path in bundle.paths.items():
        if _contents.get(path, bundle.contents[key]) != bundle.contents[key]:
            edited.add(path)
    return edited


def _may_be_behind(module: ModuleType | None, source: Path) -> bool:
    """Return whether the program has imported or reloaded a module from an earlier text of its file."""
    has_old_bytecode = _drop_outdated_bytecode(source)
    if module is None or (source in _contents and not has_run_again(module)):
        return False
    return has_old_bytecode or _has_other_functions(module, source)


def _describe_lost_values(name: str, edited: set[Path], assigned: list[str], outdated: list[str]) -> str:
    files = format_name_list(sorted(path.name for path in edited))
    calls = " and ".join(f"importlib.reload({key})" for key in outdated)
    return (
        f"{name!r}: {files} changed after the import, and loading it again would reset "
        f"{format_name_list(assigned)}, which this program has assigned; expected {calls} first, and then "
        "the assignments again"
    )


def _has_other_functions(module: ModuleType, source: Path) -> bool:
    """Return whether a module has a function that its file does not define. This shows an edit after the
    import where Python writes no bytecode.
    """
    if _file_stamp(source) < IMPORTED_AT_NS - FILE_CLOCK_LAG_NS:
        return False
    try:
        compiled = compile(source.read_bytes(), source, "exec", dont_inherit=True)
    except (SyntaxError, ValueError):
        return True
    codes = [x.__code__ for x in list(vars(module).values()) if type(x) is FunctionType]
    own = [x for x in codes if x.co_filename == module.__file__ and x.co_qualname == x.co_name]
    return any(code not in compiled.co_consts for code in own)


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


def _reload(name: str, modules: Mapping[str, ModuleType], *, in_place: bool) -> None:
    """Import ``name`` again, and rerun the code of any of ``modules`` that it imports. If that fails, put
    them back as they were.

    Args:
        in_place: whether to reuse the module objects, so that the program's references to them stay valid.
            Otherwise they are left alone for the calls that use them, and copies take their names.
    """
    reusable = dict(modules) if in_place else {}
    variables = {key: dict(vars(module)) for key, module in reusable.items()}

    class Loader(SourceFileLoader):
        def create_module(self, spec: ModuleSpec) -> ModuleType:
            module = reusable.pop(spec.name, None) or ModuleType(spec.name)
            vars(module).clear()
            vars(module).update({"__doc__": None, RELOADED_MARKER: True})
            return module

    files = {key: str(module.__file__) for key, module in modules.items()}

    class Finder:
        def find_spec(self, key: str, path: object, target: object = None) -> ModuleSpec | None:
            if key not in files:
                return None
            return importlib.util.spec_from_file_location(key, files[key], loader=Loader(key, files[key]))

    for key, module in modules.items():
        _unregister(key, module)
    plugins.forget_instances()
    sys.meta_path.insert(0, finder := Finder())
    try:
        import_object(name)
    except BaseException:
        for key, saved in variables.items():
            vars(modules[key]).clear()
            vars(modules[key]).update(saved)
        for key in sorted(modules):
            _register(key, modules[key])
        raise
    finally:
        sys.meta_path.remove(finder)
    if not in_place:
        for key, module in modules.items():
            _displaced.setdefault(key, module)


def _register(name: str, module: ModuleType) -> None:
    """Make a module the one that imports of this name give."""
    sys.modules[name] = module
    get_imported_modules().pop(name, None)
    parent, _, child = name.rpartition(".")
    if parent in sys.modules:
        vars(sys.modules[parent]).setdefault(child, module)


def _unregister(name: str, module: ModuleType) -> None:
    """Make the next import of this name run the module's code."""
    del sys.modules[name]
    get_imported_modules().pop(name, None)
    parent, _, child = name.rpartition(".")
    if getattr(sys.modules.get(parent), child, None) is module:
        delattr(sys.modules[parent], child)  # or `from parent import child` would not import it again
