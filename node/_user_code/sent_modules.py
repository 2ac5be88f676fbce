"""Decide whether a Dask worker imports the user's modules from the files that were sent, or from its own."""

from __future__ import annotations

import sys
from importlib.machinery import PathFinder
from pathlib import Path


def prefer_sent_modules(entry: str) -> None:
    """Move a folder to the front of ``sys.path`` if an import would give another version of a module in it.

    Otherwise it stays behind, so that an equal copy wins: that one may lie beside data which were not sent.
    """
    folder = Path(entry)
    if any(_has_other_version(folder, file.relative_to(folder)) for file in folder.rglob("*.py")):
        sys.path.remove(entry)
        sys.path.insert(0, entry)


def _has_other_version(folder: Path, name: Path) -> bool:
    package = name.parts[0].removesuffix(".py")
    if "." in package or package in sys.stdlib_module_names or not (spec := PathFinder.find_spec(package)):
        return False
    location = next(iter(spec.submodule_search_locations or [str(spec.origin)]))
    own = Path(location).parent / name
    return not own.is_file() or own.read_bytes() != (folder / name).read_bytes()
