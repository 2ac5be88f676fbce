"""Import the user's package of tests, although an installed one has its name.

gmqtt installs a package ``tests``, and Python has ``test``. No order of ``sys.path`` would do, because a
folder without ``__init__.py``, as pytest's ``--import-mode=importlib`` allows, loses to any regular package.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable
from importlib.machinery import ModuleSpec, PathFinder

from vicinal.node._user_code.source_files import is_library_path

# No library imports these, so nothing misses the installed ones.
_NAMES = ("tests", "test")


class _TestsFinder:
    """A finder for ``sys.meta_path`` that looks for those packages only in ``folders``."""

    def __init__(self) -> None:
        self.folders: list[str] = []

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if name not in _NAMES:
            return None
        folders = [x for x in self.folders if x in sys.path and os.path.isdir(os.path.join(x, name))]
        spec = PathFinder.find_spec(name, folders)
        if spec is not None and spec.submodule_search_locations is not None:
            spec.submodule_search_locations = [os.path.join(folder, name) for folder in folders]
        return spec


_FINDER = _TestsFinder()


def prefer_tests_in(folders: Iterable[str]) -> None:
    """Let a package of tests in these folders of ``sys.path`` win over an installed one."""
    found = [x for x in folders if any(os.path.isdir(os.path.join(x, name)) for name in _NAMES)]
    if own := [folder for folder in found if not is_library_path(folder)]:
        _FINDER.folders = list(dict.fromkeys([*own, *_FINDER.folders]))
        if _FINDER not in sys.meta_path:
            sys.meta_path.insert(0, _FINDER)
