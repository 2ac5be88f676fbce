"""Import the user's package of tests, even if an installed package has the same name.

Python has a package ``test``, and some libraries install ``tests`` by mistake. Reordering ``sys.path`` is not
enough: a folder without ``__init__.py``, as pytest's ``--import-mode=importlib`` allows, loses to any regular
package.
"""

import os
import sys
from collections.abc import Iterable
from importlib.machinery import ModuleSpec, PathFinder

from vicinal.node._user_code.source_files import is_library_path

# No library imports these, so hiding the installed ones is harmless.
_NAMES = ("tests", "test")


class _TestsFinder:
    """A finder for ``sys.meta_path`` that looks for those packages only in the user's own folders."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if name not in _NAMES:
            return None
        folders = [os.path.abspath(folder) for folder in sys.path if _has_own_package(folder, name)]
        spec = PathFinder.find_spec(name, folders)
        if spec is not None and spec.submodule_search_locations is not None:
            spec.submodule_search_locations = [os.path.join(folder, name) for folder in folders]
        return spec


_FINDER = _TestsFinder()


def prefer_tests_in(folders: Iterable[str]) -> None:
    """If one of these folders has a package of tests, let the user's win over installed ones.

    Among the user's own, the order of ``sys.path`` decides.
    """
    has_tests = any(_has_own_package(folder, name) for folder in folders for name in _NAMES)
    if has_tests and _FINDER not in sys.meta_path:
        sys.meta_path.insert(0, _FINDER)


def _has_own_package(folder: str, name: str) -> bool:
    return os.path.isdir(os.path.join(folder, name)) and not is_library_path(os.fspath(folder))
