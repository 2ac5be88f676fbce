"""Import user-defined objects that are given as ``module:name``."""

import importlib
import os
import sys
import threading
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, nullcontext
from contextvars import ContextVar
from typing import Any

from vicinal._base.spelling import choose_spelling
from vicinal.node._user_code.compiled_packages import PACKAGE_COPIES
from vicinal.node._user_code.given_code import get_given_objects, get_imported_modules
from vicinal.node._user_code.missing_files import format_relative_path_advice
from vicinal.node._user_code.script_objects import SCRIPT_PREFIX, script_objects
from vicinal.node._user_code.source_files import (
    ModuleChanged,
    format_user_error_location,
    is_bundled,
)
from vicinal.node._user_code.tests_package import prefer_tests_in

# The default protocol. A process's configuration may name another one. The protocol is called with two
# arguments: an AgentConfig, and a snapshot to resume from (or None).
DEFAULT_PROTOCOL = "vicinal.interface.registry:protocol_of"
# The attribute that marks a module which vicinal has reloaded after an edit.
RELOADED_MARKER = "__vicinal_reloaded__"
# The user's modules that ``import_object`` has been asked for.
requested_user_modules: set[str] = set()
_refreshing_lock = threading.Lock()
# The context manager around the first import of such a module. A host process replaces it.
around_user_import: Callable[[], AbstractContextManager[None]] = nullcontext
# The modules that another thread is importing while it waits for this one. Importing one would deadlock.
BLOCKED_IMPORTS: ContextVar[frozenset[str]] = ContextVar("blocked_imports", default=frozenset())


def extend_import_path(folders: Iterable[str]) -> None:
    """Add folders to ``sys.path``.

    New folders go last, so that their files never shadow an installed package. If the list includes folders
    that are already on the path, as a test process's list does, the order of the list is preserved. The
    copies of packages that a folder holds come after everything else. Only a folder of tests comes first.
    """
    folders = tuple(folders)
    prefer_tests_in(folders)
    later: str | None = None
    for folder in reversed(folders):
        index = len(sys.path) if later is None else sys.path.index(later)
        if folder not in sys.path:
            sys.path.insert(index, folder)
        elif sys.path.index(folder) > index:
            sys.path.remove(folder)
            sys.path.insert(index, folder)
        later = folder
    copies = [entry for entry in sys.path if str(entry).endswith(PACKAGE_COPIES)]
    copies += filter(os.path.isdir, (os.path.join(folder, PACKAGE_COPIES) for folder in folders))
    sys.path[:] = [*(entry for entry in sys.path if entry not in copies), *dict.fromkeys(copies)]


def is_in_requested_package(module: object) -> bool:
    """Return whether a module's name is in a package of the user's agents, which may be installed."""
    return str(module).partition(".")[0] in {name.partition(".")[0] for name in requested_user_modules}


def refresh_import_caches() -> None:
    """Let imports find new files. Python's own function can raise ``KeyError`` in two threads at once."""
    with _refreshing_lock:
        importlib.invalidate_caches()


def import_object(name: str) -> Any:
    """Return the object ``module:name``: the one that the current call was given, or else an imported one.

    A module that vicinal has reloaded after an edit gives its new object, as in other processes. A call that
    was running then keeps the module that it had.

    Raises:
        ValueError: if the module cannot be imported or lacks the name. In the second case the error gives the
            module's path.
    """
    given = get_given_objects().get(name)
    if given is not None and name.startswith(SCRIPT_PREFIX):
        return given
    if (script_object := script_objects.get(name)) is not None:
        return script_object
    module_name, _, attribute = name.partition(":")
    if not module_name or not attribute:
        raise ValueError(f"{name!r}: the module or the name is missing; expected module:name")
    module = get_imported_modules().setdefault(module_name, _import_module(module_name, name))
    if given is not None and not hasattr(module, RELOADED_MARKER):
        return given
    if module_name == "__main__" and not _is_in_script(module, attribute):
        raise ValueError(
            f"{name!r}: not in this program. The code of another script or notebook is not stored; "
            "expected it in a module. Check the spelling if it should be in this one"
        )
    try:
        return getattr(module, attribute)
    except AttributeError:
        location = getattr(module, "__file__", None) or "built in"
        own = [key for key, value in vars(module).items() if _is_public_definition(key, value, module_name)]
        listing = f", such as {', '.join(own[:8])}" if own else ""
        raise ValueError(
            f"{name!r}: not in the module {module_name} ({location}); expected one of its names{listing}"
        ) from None


def explain_lost_code(*names: str) -> str | None:
    """Return an error's text if one of these names belongs to another script or notebook, or else None.

    A run stores the user's modules, but not a script's code, so another program that opens the run lacks it.
    """
    for name in names:
        if name.startswith(SCRIPT_PREFIX):
            try:
                import_object(name)
            except ValueError:
                return (
                    f"{name}: the code of another script or notebook is not stored; expected it in a module"
                )
    return None


def _import_module(module_name: str, name: str) -> object:
    """Import the module of the object ``name``, or raise ``ValueError``."""
    if module_name in BLOCKED_IMPORTS.get():
        raise ValueError(f"{name!r}: {ask_for_guard(module_name)}")
    if not is_bundled(name):
        requested_user_modules.add(module_name)
    is_new = module_name in requested_user_modules and module_name not in sys.modules
    try:
        with around_user_import() if is_new else nullcontext():
            return importlib.import_module(module_name)
    except ModuleNotFoundError as error:
        # The module that was not found may be the requested one, or a module that it imports.
        is_requested = f"{module_name}.".startswith(f"{error.name}.")
        advice = "" if is_requested else _advise_installing()
        raise ValueError(
            f"{name!r}: {error}{format_user_error_location(error)}; "
            f"expected a module in the scenario's folder or on the path{advice}"
        ) from None
    except ModuleChanged:
        raise
    except Exception as error:
        raise ValueError(
            f"{name!r}: importing it raised {type(error).__name__}: "
            f"{error}{format_user_error_location(error)}"
            + (format_relative_path_advice(error) or "; expected a module without errors")
        ) from error


def _advise_installing() -> str:
    flag = "vicinal compose --requirements"
    # Agents in a container always get the text for Python, even if the command wrote their project. So that
    # text names the flag too.
    source = choose_spelling(command=flag, python=f"requirements= of vicinal.compose, or from {flag}")
    return f". Install a missing package; containers get it from {source}"


def _is_public_definition(name: str, value: object, module: str) -> bool:
    return not name.startswith("_") and callable(value) and getattr(value, "__module__", None) == module


def ask_for_guard(module: str) -> str:
    """Return the error for a module that starts a run which must import that module."""
    return (
        f"the module {module} starts a run while it is being imported, and the run must import it too; put "
        'that call under `if __name__ == "__main__":`'
    )


def _is_in_script(main: object, name: str) -> bool:
    """Return whether the main module has a name. The ``main`` of vicinal's own command does not count."""
    return hasattr(main, name) and getattr(getattr(main, name), "__module__", None) != "vicinal.command"
