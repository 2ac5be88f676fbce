"""Name a user's function or class so that the agents' processes can import it."""

import inspect
import itertools
import re
import sys
import threading
from pathlib import Path
from types import ModuleType

from vicinal.node._user_code.given_code import get_given_objects
from vicinal.node._user_code.imports import RELOADED_MARKER
from vicinal.node._user_code.script_objects import SCRIPT_PREFIX, find_script_path, script_objects
from vicinal.node._user_code.source_files import is_library_path

# The pattern of a module's name. It need not be an identifier: pytest names a module after its folders, such
# as ``week-3`` or ``week 3``.
MODULE_NAME = r"[^:/\\]+"
_numbering_lock = threading.Lock()  # so that the closures of two threads do not get the same name


def import_path_of(target: object) -> str:
    """Return ``module:name`` for a function or class. A string is returned unchanged.

    Raises:
        ValueError: if the object is not defined at the top level of a module.
    """
    if isinstance(target, str):
        return target
    module, name = getattr(target, "__module__", ""), getattr(target, "__qualname__", "")
    loaded_module = sys.modules.get(module)
    superseded = hasattr(loaded_module, RELOADED_MARKER) and hasattr(loaded_module, name)
    if getattr(loaded_module, name, None) is not target and not superseded:
        is_called = inspect.isgenerator(target) or inspect.iscoroutine(target)
        advice = f". Pass {name} itself, without calling it" if is_called else ""
        raise ValueError(
            f"{name or repr(target)} cannot be imported by name; expected a function or class defined "
            f"at the top level of a module{advice}"
        )
    return f"{module}:{name}"


def assign_import_path(target: object, label: str | None = None) -> str:
    """Return ``module:name`` as ``import_path_of`` does, but also for a closure, a partial or a method.

    Such an object gets a name like ``__main__:mix__1``, which is valid for as long as the object exists.
    Any other name stands for the object until the current call ends, whatever it is bound to meanwhile.

    Args:
        label: the name to prefer for such an object. It must not be a valid identifier, or it could clash
            with a variable of the script.
    """
    if isinstance(target, str):
        return target
    given = get_given_objects()
    try:
        path = import_path_of(target)
        is_reloaded = hasattr(sys.modules.get(path.partition(":")[0]), RELOADED_MARKER)
        if is_reloaded or given.setdefault(path, target) is target:
            return path
    except ValueError:
        if not callable(target) or not type(target).__weakrefoffset__:
            raise
    if label is None and (known := find_script_path(target)) is not None:
        return known
    function = getattr(target, "func", target)
    stem = label or re.sub(r"\W", "", getattr(function, "__name__", type(function).__name__))
    names = itertools.chain([label or f"{stem}__1"], (f"{stem}__{number}" for number in itertools.count(2)))
    paths = (SCRIPT_PREFIX + name for name in names)
    free_paths = (path for path in paths if given.get(path, target) is target)
    with _numbering_lock:
        return next(path for path in free_paths if script_objects.setdefault(path, target) is target)


def name_for_display(path: str) -> str:
    """Return the name in ``module:name``, without the number that ``assign_import_path`` gives a closure."""
    name = path.rpartition(":")[2]
    return re.sub(r"(?<=.)__\d+\Z", "", name) if path.startswith(SCRIPT_PREFIX) else name


def list_own_import_roots() -> list[str]:
    """Return the folders from which this process has imported the user's top-level modules and packages.

    They need not be on ``sys.path``: with ``--import-mode=importlib``, pytest adds none.
    """
    locations: list[str] = []
    for name, module in list(sys.modules.items()):
        if "." not in name and name not in ("__main__", "vicinal") and name not in sys.stdlib_module_names:
            # Any ordinary look-up would run a lazily imported module.
            own = object.__getattribute__(module, "__dict__") if issubclass(type(module), ModuleType) else {}
            locations += own.get("__path__") or [own.get("__file__")]
    own_locations = (Path(x).absolute() for x in locations if isinstance(x, str) and not is_library_path(x))
    return list(dict.fromkeys(str(location.parent) for location in own_locations))


def find_import_root(name: str) -> Path | None:
    """Return the folder from which the module of ``module:name`` was imported.

    Returns None for ``__main__``, which other processes cannot import, and for modules without a file.
    """
    module = name.partition(":")[0]
    file: str | None = getattr(sys.modules.get(module), "__file__", None)
    if file is None or module == "__main__":
        return None
    return Path(file).absolute().parents[module.count(".") + file.endswith("__init__.py")]
