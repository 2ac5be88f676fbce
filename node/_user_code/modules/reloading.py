"""Import the user's modules again after an edit, so that a long-lived process runs the code on disk.

A module is normally reloaded in place, so that the program's references to it stay valid. If a call in
another thread or task may be using it, it is left alone, and a new module object, its *copy*, takes its name
in ``sys.modules``. A reload that would reset a value which the program has assigned is refused.
"""

import contextlib
import gc
import importlib
import importlib.util
import os
import struct
import sys
import threading
import weakref
from collections.abc import Collection, Iterable, Mapping
from importlib.machinery import ModuleSpec, SourceFileLoader
from pathlib import Path
from types import FunctionType, ModuleType

from vicinal._base.input_snapshot import suspend_snapshot
from vicinal._base.spelling import format_name_list
from vicinal._base.system.import_time import FILE_CLOCK_LAG_NS, IMPORTED_AT_NS
from vicinal.node._user_code.given_code import (
    REFILLED_MODULES,
    get_imported_modules,
    has_other_calls_under_way,
    leave_outer_calls,
)
from vicinal.node._user_code.imports import RELOADED_MARKER, import_object, refresh_import_caches
from vicinal.node._user_code.instance_caches import forget_instances
from vicinal.node._user_code.modules.assigned_values import (
    has_run_again,
    is_noted,
    list_assigned_variables,
    note_module,
    was_noted_with,
)
from vicinal.node._user_code.modules.bundle import UserCodeBundle, collect_user_files
from vicinal.node._user_code.modules.calling_code import find_names_set_by_callers
from vicinal.node._user_code.nested_code import list_nested_code

# A scenario refers to user code as ``module:name``. For each such module, this holds a snapshot of its files
# at the last import.
_imported: dict[str, UserCodeBundle] = {}
# The contents of each user file at its last import, for detecting edits. They are stored per file because
# several of the user's classes or functions may depend on the same file.
_contents: dict[Path, bytes] = {}
# The program's modules that a copy has replaced in ``sys.modules``, because a call was using them.
_displaced: dict[str, ModuleType] = {}
# The modules that may have been imported from an older version of their file. Each has its ``__spec__`` of
# that time, so that a later reload, which replaces the spec, is noticed.
_stale: weakref.WeakKeyDictionary[ModuleType, object] = weakref.WeakKeyDictionary()
_reloading_lock = threading.RLock()


def record_file_state(name: str, bundle: UserCodeBundle) -> None:
    """Remember the current state of the files that ``module:name`` depends on, to detect later edits."""
    watched = _imported.setdefault(name.partition(":")[0], UserCodeBundle())
    watched.modules |= bundle.modules
    for key, path in bundle.paths.items():
        watched.paths[str(path)] = path
        watched.contents[str(path)] = _contents[path] = bundle.contents[key]


def is_in_users_files(text: bytes) -> bool:
    """Return whether this text occurs in a file of the user's code that a scenario has imported."""
    return any(text in content for content in _contents.values())


def forget_modules(modules: Mapping[str, ModuleType]) -> None:
    """Make the next imports of these names look for their files again."""
    with _reloading_lock:
        for name, module in modules.items():
            _unregister(name, module)
            _imported.pop(name, None)
            _displaced.pop(name, None)
        forget_instances()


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
    files = _imported.get(name.partition(":")[0], UserCodeBundle()).modules | bundle.modules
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
    root = name.partition(":")[0]
    leave_outer_calls(files)
    _take_back_displaced(files)
    loaded = _find_loaded(files)
    reloaded = {key for key, module in loaded.items() if has_run_again(module)}
    _inspect_new_modules(loaded, files)
    stale = {key for key, module in loaded.items() if _is_stale(module)}
    edited = _list_edited_files(root, bundle) | {files[key] for key in stale}
    if not edited:
        return

    reloaded -= stale
    # Any module may have taken values from another one. Python lists a module after those that it imports.
    outdated = [root] if edited == {files.get(root)} else [key for key in list(sys.modules) if key in loaded]
    if loaded and reloaded.issuperset(outdated):
        return
    if assigned := list_assigned_variables(loaded.values()):
        if reloaded.issuperset(key for key in loaded if key == root or files[key] in edited):
            return
        raise ValueError(_describe_lost_values(name, edited, assigned, outdated))

    _reload(name, loaded, in_place=not _may_be_in_use())
    _imported.pop(root, None)


def _is_stale(module: ModuleType) -> bool:
    return module in _stale and _stale[module] is module.__spec__


def _may_be_in_use() -> bool:
    if has_other_calls_under_way():
        gc.collect()  # an abandoned task ends only when it is collected
    return has_other_calls_under_way()


def _take_back_displaced(names: Collection[str]) -> None:
    """Put the program's own modules back into ``sys.modules``, in place of their copies.

    The copies stay if another call is running, or if the program has assigned a value in one of them. But if
    it has assigned a value in one of its own modules, those always come back.
    """
    for key in names:
        if not hasattr(sys.modules.get(key), RELOADED_MARKER):  # the program has since removed the copy
            _displaced.pop(key, None)
    displaced = {key: _displaced[key] for key in names if key in _displaced}
    if not displaced:
        return
    is_copy_needed = has_other_calls_under_way() or list_assigned_variables(_find_loaded(displaced).values())
    if not is_copy_needed or list_assigned_variables(displaced.values()):
        for key, module in displaced.items():
            _stale[module] = module.__spec__
            _register(key, _displaced.pop(key))


def _inspect_new_modules(loaded: Mapping[str, ModuleType], files: Mapping[str, Path]) -> None:
    """Remember the modules that the program has imported or reloaded, and find those that may be stale."""
    # For each module of which an edit would leave no trace, the variables that the program is known to have
    # assigned.
    explained: dict[str, set[str]] = {}
    for key, source in files.items():
        has_old_bytecode = _drop_outdated_bytecode(source)
        module = loaded.get(key)
        if module is None or is_noted(module) or not source.is_file():
            continue
        if has_old_bytecode or _has_other_functions(module, source):
            _stale[module] = module.__spec__
        if _is_stale(module):
            continue
        text, assigned = source.read_bytes(), find_names_set_by_callers(module)
        if _is_recent(source) and not _locate_bytecode(source).exists() and not was_noted_with(module, text):
            explained[key] = assigned
        note_module(module, text, assigned)
    for variable in list_assigned_variables(loaded.values()) if explained else ():
        key, _, name = variable.rpartition(".")
        if key in explained and name not in explained[key]:
            _stale[loaded[key]] = loaded[key].__spec__


def _list_edited_files(root: str, bundle: UserCodeBundle) -> set[Path]:
    """Return the modules and included files that have changed since vicinal last read them."""
    edited = set(_imported.get(root, UserCodeBundle()).list_edited_files())
    for key, path in bundle.paths.items():
        if _contents.get(path, bundle.contents[key]) != bundle.contents[key]:
            edited.add(path)
    return edited


def _describe_lost_values(name: str, edited: set[Path], assigned: list[str], outdated: list[str]) -> str:
    files = format_name_list(sorted(path.name for path in edited))
    calls = " and ".join(f"importlib.reload({key})" for key in outdated)
    return (
        f"{name!r}: {files} changed while this program was running, and loading it again would reset "
        f"{format_name_list(assigned)}, which the program seems to have assigned; expected {calls} first, "
        "and then any assignments again"
    )


def _is_recent(source: Path) -> bool:
    """Return whether a file has changed since this process imported vicinal."""
    return _file_stamp(source) > IMPORTED_AT_NS - FILE_CLOCK_LAG_NS


def _has_other_functions(module: ModuleType, source: Path) -> bool:
    """Return whether a module has a function or method that its file does not define.

    That reveals an edit after the import, even if Python has written no bytecode file.
    """
    if not _is_recent(source):
        return False
    try:
        defined = set(list_nested_code(compile(source.read_bytes(), source, "exec", dont_inherit=True)))
    except SyntaxError, ValueError:
        return True
    members = list(vars(module).values())
    members += [x for cls in members if issubclass(type(cls), type) for x in vars(cls).values()]
    codes = (x.__code__ for x in members if type(x) is FunctionType)
    return any(code.co_filename == module.__file__ and code not in defined for code in codes)


def _locate_bytecode(source: Path) -> Path:
    return Path(importlib.util.cache_from_source(str(source)))


def _drop_outdated_bytecode(source: Path) -> bool:
    """Delete a bytecode file that is older than its source.

    Return True if it suggests that the module, if already imported, came from an older version of the source.
    """
    cached = _locate_bytecode(source)
    if not 0 < _file_stamp(cached) < _file_stamp(source):
        return False
    # An import after the edit would have replaced the bytecode, unless Python may not write it.
    is_kept_current = not sys.dont_write_bytecode and os.access(cached.parent, os.W_OK)
    may_be_stale = is_kept_current or _is_recent(source) or _passes_for_current(cached, source)
    # In a read-only folder the bytecode stays, and Python's own check decides whether it is stale.
    with contextlib.suppress(OSError):
        cached.unlink()
    return may_be_stale


def _passes_for_current(cached: Path, source: Path) -> bool:
    """Return whether Python would accept this bytecode file as current.

    Python compares only the source's size and its time in whole seconds (PEP 552), so it misses a quick edit
    of one digit.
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
    forget_instances()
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
    if in_place:
        REFILLED_MODULES.extend(modules)
    else:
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
