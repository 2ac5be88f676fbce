"""An import hook that makes moved modules and renamed definitions available under their former names.

The table of former names is read only after a module or an attribute was not found, so code that uses the
current names does not pay for it.
"""

from __future__ import annotations

import functools
import os.path
import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import CodeType, ModuleType

from vicinal._compat.members import FORMER_EXPORTS, add_former_members

_PREFIX = "vicinal."


def install() -> None:
    """Install the hook. It handles submodules of ``vicinal`` only."""
    if _Finder not in sys.meta_path:
        sys.meta_path.insert(0, _Finder)


@functools.cache
def read_former_names() -> tuple[dict[str, str], dict[str, dict[str, str]]]:
    """Return ``{former module: current module}`` and ``{module: {former name: "module:name"}}``."""
    modules: dict[str, str] = {}
    names: dict[str, dict[str, str]] = {}
    with open(os.path.join(os.path.dirname(__file__), "former_names.txt"), encoding="utf-8") as table:
        for former, current in (row.split() for row in table if not row.startswith("#")):
            module, _, name = (_PREFIX + former).partition(":")
            if name:
                names.setdefault(module, {})[name] = _PREFIX + current
            else:
                modules[module] = _PREFIX + current
    return modules, names


def current_name(module: str) -> str:
    """Return the current name of a module."""
    return read_former_names()[0].get(module, module)


class _Finder:
    """Select a loader for each submodule of ``vicinal``."""

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None, target: object = None) -> ModuleSpec | None:
        if not name.startswith(_PREFIX):
            return None
        parent = name.rpartition(".")[0]
        # Below the former name of a package, a file would be loaded a second time under that name.
        is_below_alias = getattr(sys.modules.get(parent), "__name__", parent) != parent
        spec = None if is_below_alias else PathFinder.find_spec(name, path)
        if spec is not None and spec.loader is not None:
            if isinstance(spec.loader, SourceFileLoader):
                spec.loader = _ExtendingLoader(name, spec.loader.path)
            return spec
        current = current_name(name)
        if current == name and is_below_alias:
            current = sys.modules[parent].__name__ + name.removeprefix(parent)
        return None if current == name else _find_alias(name, current)


def _find_alias(former: str, current: str) -> ModuleSpec | None:
    """Return a spec that loads the module ``current`` under the name ``former``."""
    from importlib.util import find_spec  # slow to import, and rarely needed

    moved = find_spec(current)
    if moved is None:
        return None
    alias = ModuleSpec(former, _AliasLoader(moved), origin=moved.origin)  # type: ignore[arg-type]
    alias.submodule_search_locations = moved.submodule_search_locations
    return alias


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
    """Load a module as usual, then let it answer to its former names."""

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        add_former_members(module)
        namespace = vars(module)
        lazy = namespace.get("__getattr__")

        def look_up(name: str) -> object:
            if name == "__all__":  # `from module import *` must bind the former names too
                former = read_former_names()[1].get(module.__name__, {})
                return [key for key in (*namespace, *former) if not key.startswith("_")]
            is_current = name.startswith("__") or name in namespace.get("__all__", ())
            is_current = is_current and name not in FORMER_EXPORTS.get(module.__name__, ())
            if not is_current and not _has_submodule(module, name) and (location := _locate(module, name)):
                home, _, attribute = location.partition(":")
                return getattr(import_module(home), attribute) if attribute else import_module(home)
            if lazy is not None:
                return lazy(name)
            raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")

        namespace["__getattr__"] = look_up
        if "__all__" in namespace:
            namespace["__all__"] += FORMER_EXPORTS.get(module.__name__, ())


def _has_submodule(module: ModuleType, name: str) -> bool:
    """Return whether a package has this submodule. ``from package import name`` first looks for an
    attribute, and that miss must not load the table.
    """
    folders = vars(module).get("__path__", ())
    files = (f"{name}.py", f"{name}/__init__.py")
    return any(os.path.isfile(f"{folder}/{file}") for folder in folders for file in files)


def _locate(module: ModuleType, name: str) -> str | None:
    """Return the current location of a module attribute that has moved or been renamed, as ``module`` or
    ``module:name``. Return None for an unknown attribute.
    """
    modules, names = read_former_names()
    here, namespace = module.__name__, vars(module)
    if location := names.get(here, {}).get(name):
        return location
    if "__path__" in namespace:  # the attribute may be a submodule that has moved
        for package in (here, *(former for former, current in modules.items() if current == here)):
            if location := modules.get(f"{package}.{name}"):
                return location
    elif here in modules and hasattr(import_module(modules[here]), name):
        return f"{modules[here]}:{name}"  # this module re-exports only part of the one that has moved
    for renamed in names.values():  # the attribute may be a renamed definition that the module imports
        home, _, current = renamed.get(name, "").partition(":")
        if current in namespace and namespace[current] is getattr(sys.modules.get(home), current, None):
            return renamed[name]
    return None
