"""Decide whether a Dask worker imports the user's modules from the files that were sent, or from its own."""

from __future__ import annotations

import os
import shutil
import sys
from importlib.machinery import PathFinder
from pathlib import Path


def prefer_sent_modules(entry: str) -> None:
    """Let the modules in a folder of ``sys.path`` win over other versions that an import would give.

    An equal copy keeps its place, because it may lie beside data which were not sent.
    """
    folder = Path(entry)
    differing: set[str] = set()
    equal: set[str] = set()
    for name in (file.relative_to(folder) for file in folder.rglob("*.py")):
        if (own := _locate_own_copy(name)) is not None and own != folder / name:
            is_equal = own.is_file() and own.read_bytes() == (folder / name).read_bytes()
            (equal if is_equal else differing).add(name.parts[0])
    if not differing:
        return
    # A copy of the folder without the equal modules goes first. Its name hides it from the search above.
    first = folder / f".differing-{os.getpid()}"
    left_out = [
        name for name in os.listdir(folder) if name in equal - differing or name.startswith(".differing-")
    ]
    shutil.copytree(
        folder, first, ignore=lambda at, _: left_out if Path(at) == folder else (), dirs_exist_ok=True
    )
    sys.path.insert(0, str(first))


def _locate_own_copy(name: Path) -> Path | None:
    """Return where an import would look for a module's file, or None if it would not find its package."""
    package = name.parts[0].removesuffix(".py")
    if "." in package or package in sys.stdlib_module_names or not (spec := PathFinder.find_spec(package)):
        return None
    location = next(iter(spec.submodule_search_locations or [str(spec.origin)]))
    return Path(location).parent / name
