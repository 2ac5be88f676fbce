"""An import hook that makes moved modules and renamed classes available under their former names."""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from typing import TYPE_CHECKING, Any

from vicinal._compat.members import add_former_members
from vicinal._compat.names import MODULES, NAMES

if TYPE_CHECKING:
    from collections.abc import Sequence
    from types import CodeType, ModuleType

_PREFIX = "vicinal."


def install() -> None:
    """Install the hook. It handles submodules of ``vicinal`` only."""
    if _Finder not in sys.meta_path:
        sys.meta_path.insert(0, _Finder)


def current_name(module: str) -> str:
    """Return the current name of a module. If several prefixes of the dotted name have moved, use the
    longest.
    """
    head, tail = module.removeprefix(_PREFIX), ""
    while head:
        if head in MODULES:
            return f"{_PREFIX}{MODULES[head]}{tail}"
        head, dot, last = head.rpartition(".")
        tail = f"{dot}{last}{tail}"
    return module


class _Finder:
    """Select a loader for each submodule of ``vicinal``."""

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None, target: Any = None) -> ModuleSpec | None:
        if not name.startswith(_PREFIX):
            return None
        if (current := current_name(name)) != name:
            from importlib.util import find_spec  # slow to import, and rarely needed

            moved = find_spec(current)
            if moved is None:
                return None
            alias = ModuleSpec(name, _AliasLoader(moved), origin=moved.origin)  # type: ignore[arg-type]
            alias.submodule_search_locations = moved.submodule_search_locations
            return alias
        spec = PathFinder.find_spec(name, path)
        if spec is not None and isinstance(spec.loader, SourceFileLoader):
            spec.loader = _ExtendingLoader(name, spec.loader.path)
        return spec


class _AliasLoader:
    """Load a moved module under its former name. Both names refer to the same module object."""

    def __init__(self, moved: ModuleSpec) -> None:
        self._moved = moved

    def create_module(self, spec: ModuleSpec) -> None:
        """Request an empty placeholder module, which ``exec_module`` replaces."""

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = import_module(self._moved.name)

    def get_code(self, name: str) -> CodeType | None:
        """Return the module's code, for ``python -m``."""
        assert isinstance(self._moved.loader, SourceFileLoader)
        return self._moved.loader.get_code(self._moved.name)


class _ExtendingLoader(SourceFileLoader):
    """Load a module as usual, then add its former names."""

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        add_former_members(module)
        namespace = vars(module)
        lazy = namespace.get("__getattr__")

        def look_up(name: str) -> Any:
            if name == "__all__":  # `from module import *` must bind the former names too
                former = NAMES.get(module.__name__.removeprefix(_PREFIX), {})
                return [*(key for key in namespace if not key.startswith("_")), *former]
            if not name.startswith("__") and (location := _locate(module, name)):
                home, _, attribute = location.partition(":")
                return getattr(import_module(home), attribute) if attribute else import_module(home)
            if lazy is not None:
                return lazy(name)
            raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")

        namespace["__getattr__"] = look_up
        if "__all__" in namespace:
            namespace["__all__"] += NAMES.get(module.__name__.removeprefix(_PREFIX), {})


def _locate(module: ModuleType, name: str) -> str | None:
    """Return the current location of a module attribute that has moved or been renamed, as ``module`` or
    ``module:name``. Return None for an unknown attribute.
    """
    here = module.__name__
    if location := NAMES.get(here.removeprefix(_PREFIX), {}).get(name):
        return _PREFIX + location if ":" in location else f"{here}:{location}"
    for former in MODULES:  # the attribute may be a submodule that has moved
        if former.endswith(f".{name}") and current_name(_PREFIX + former.rpartition(".")[0]) == here:
            return _PREFIX + MODULES[former]
    for names in NAMES.values():  # the attribute may be a renamed class that the module imports
        if name in names and (renamed := names[name].rpartition(":")[2]) in vars(module):
            return f"{here}:{renamed}"
    return None
