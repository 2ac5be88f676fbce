"""Let scenarios in different folders have modules of the same name, such as ``agent.py``.

Python keeps one module for each name, so the second scenario would run the first one's code. Therefore the
modules from an earlier scenario's folder are forgotten when another scenario needs their names. Modules from
the program's own import path, and those that a call is using, are never replaced.
"""

import sys
from collections.abc import Iterable
from pathlib import Path

from vicinal.node._user_code.given_code import get_imported_modules, has_other_calls_under_way
from vicinal.node._user_code.imports import extend_import_path, refresh_import_caches
from vicinal.node._user_code.modules.assigned_values import list_assigned_variables
from vicinal.node._user_code.modules.bundle import collect_user_files
from vicinal.node._user_code.modules.reloading import forget_modules

_added_folders: set[str] = set()  # those that only a scenario has put on `sys.path`


def enter_scenario_folder(folder: Path, names: Iterable[str]) -> dict[str, Path]:
    """Make imports find the modules of each ``module:name`` in a scenario's folder, with their own imports.

    Returns:
        Module name -> file, for each imported module that could not be replaced, and so hides a module of
        this folder.
    """
    own = str(folder.resolve())
    if own not in sys.path:
        _added_folders.add(own)
    extend_import_path([own])
    if len(added := [entry for entry in sys.path if entry in _added_folders]) < 2 or own not in added:
        return {}
    refresh_import_caches()
    files = collect_user_files(names, folder).modules
    namesakes = {name: file for name in files if (file := _find_namesake(name, files[name]))}
    if has_other_calls_under_way():
        return namesakes
    if namesakes:
        # Forget all of these modules or none, since one that stays could hold values from one that goes.
        outdated = {name: sys.modules[name] for name in files if _is_from_folder(name, added)}
        if namesakes.keys() - outdated.keys() or outdated.keys() & get_imported_modules().keys():
            return namesakes
        if list_assigned_variables(outdated.values()):
            return namesakes
        forget_modules(outdated)
    earlier = [entry for entry in added if entry != own]
    sys.path[:] = [*(entry for entry in sys.path if entry not in earlier), *earlier]
    extend_import_path([])  # moves the copies of packages to the end again
    return {}


def _find_namesake(name: str, own_file: Path) -> Path | None:
    """Return the file of the imported module of this name, or None unless it differs from ``own_file``."""
    file = getattr(sys.modules.get(name), "__file__", None)
    if file is None or Path(file).resolve() == own_file.resolve():
        return None
    is_copy = Path(file).is_file() and Path(file).read_bytes() == own_file.read_bytes()
    return None if is_copy else Path(file)


def _is_from_folder(name: str, folders: Iterable[str]) -> bool:
    """Return whether the module of this name has been imported through one of these entries of the path."""
    file = getattr(sys.modules.get(name), "__file__", None)
    stems = [Path(folder, *name.split(".")) for folder in folders]
    return file is not None and any(Path(file) in (x / "__init__.py", x.with_suffix(".py")) for x in stems)
