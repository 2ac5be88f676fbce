"""Decide whether a Dask worker imports the user's modules from the files that were sent, or from its own.

A worker may have the same modules already, as an installed package or in a checkout. If its version differs,
the sent one must win, or it would run other code. If they are equal, its own is better, because that may lie
beside data files which were not sent.
"""

import os
import shutil
import sys
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec


class _EqualCopyFinder:
    """Finds the worker's own equal copies before the sent ones.

    The order of ``sys.path`` is not enough, because the finder of ``pip install -e`` comes after all of it.
    """

    def __init__(self) -> None:
        self.specs: dict[str, ModuleSpec] = {}

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        return self.specs.get(name)


_EQUAL_COPIES = _EqualCopyFinder()


def prefer_sent_modules(entry: str) -> None:
    """Make imports prefer the sent modules, in this folder of ``sys.path``, to the worker's other versions.

    A worker's equal copy is not overridden. It is even preferred, unless it lacks data files which were sent.
    """
    folder = Path(entry)
    _EQUAL_COPIES.specs.clear()
    differing: set[str] = set()
    equal: dict[str, ModuleSpec] = {}
    for name in (file.relative_to(folder) for file in folder.rglob("*.py")):
        if (spec := _find_own_copy(name.parts[0].removesuffix(".py"), folder)) is None:
            continue
        if _has_file(spec, folder, name):
            equal[name.parts[0]] = spec
        else:
            differing.add(name.parts[0])
    equal = {name: spec for name, spec in equal.items() if name not in differing}
    for package, spec in equal.items():
        if spec.has_location and _has_data(spec, folder, package):
            _EQUAL_COPIES.specs[spec.name] = spec
    if _EQUAL_COPIES.specs and _EQUAL_COPIES not in sys.meta_path:
        sys.meta_path.insert(0, _EQUAL_COPIES)
    if not differing:
        return
    # A copy of the folder without the equal modules goes first. Its name hides it from the search above.
    first = folder / f".differing-{os.getpid()}"
    left_out = [name for name in os.listdir(folder) if name in equal or name.startswith(".differing-")]
    shutil.copytree(
        folder, first, ignore=lambda at, _: left_out if Path(at) == folder else (), dirs_exist_ok=True
    )
    sys.path.insert(0, str(first))


def _find_own_copy(package: str, sent: Path) -> ModuleSpec | None:
    """Return the first copy of a top-level module that a finder has outside the folder of sent files."""
    if "." in package or package in sys.stdlib_module_names:
        return None
    specs = (finder.find_spec(package, None) for finder in sys.meta_path if hasattr(finder, "find_spec"))
    return next((spec for spec in specs if spec and _locate_module(spec).parent != sent), None)


def _has_data(spec: ModuleSpec, sent: Path, package: str) -> bool:
    """Return whether a package has an equal copy of each file that was sent in its folder."""
    files = (file for file in (sent / package).rglob("*") if file.is_file() and file.suffix != ".pyc")
    return all(_has_file(spec, sent, file.relative_to(sent)) for file in files)


def _has_file(spec: ModuleSpec, sent: Path, name: Path) -> bool:
    """Return whether a top-level module has an equal copy of one of the sent files."""
    own = _locate_module(spec).joinpath(*name.parts[1:])
    return own.is_file() and own.read_bytes() == (sent / name).read_bytes()


def _locate_module(spec: ModuleSpec) -> Path:
    """Return a package's folder, or a plain module's file."""
    return Path(next(iter(spec.submodule_search_locations or [str(spec.origin)])))
