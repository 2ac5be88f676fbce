"""Recognise installed packages outside ``site-packages``, as ``pip install --target`` leaves them.

Those with compiled parts do not count as the user's code, because their Python files alone may not work.
Since they often do, a small package is copied to the folder ``PACKAGE_COPIES``, which stands last on the
import path. The others are copied like the user's code, but are not examined for variables.
"""

import csv
import functools
import os
import sys
from pathlib import Path

_EXTENSION_SUFFIXES = (".so", ".pyd", ".dll", ".dylib")
PACKAGE_COPIES = "vicinal-packages"


def is_in_compiled_package(path: Path) -> bool:
    """Return whether a file was installed with compiled code, in a folder of the import path."""
    return count_compiled_package_modules(path) > 0


def count_compiled_package_modules(path: Path) -> int:
    """Return how many modules were installed with a file, or 0 if no compiled code was."""
    return max(_look_up_file(path), default=0)


@functools.cache
def is_installed_file(file: str) -> bool:
    """Return whether an installer's ``RECORD`` lists a file, in a folder of the import path."""
    return bool(_look_up_file(Path(file)))


def _look_up_file(path: Path) -> list[int]:
    """Return a file's entry in ``_index_installed_files`` for each folder of the import path that has one."""
    # This runs for each module whenever a scenario is loaded, so it avoids pathlib, which is slower.
    file = os.path.join(os.path.realpath(path.parent), path.name)  # an installer may link a file to its cache
    folders = [entry for entry in sys.path if isinstance(entry, str) and os.path.isdir(entry)]
    roots = (_resolve_folder(x if os.path.isabs(x) else os.path.join(os.getcwd(), x)) for x in folders)
    counts = (
        _index_installed_files(root).get(file[len(root) :].replace(os.sep, "/"))
        for root in roots
        if os.path.normcase(file).startswith(os.path.normcase(root))
    )
    return [count for count in counts if count is not None]


@functools.cache
def _resolve_folder(folder: str) -> str:
    """Return the real path of a folder, with a separator at its end."""
    return os.path.join(os.path.realpath(folder), "")


@functools.cache
def _index_installed_files(root: str) -> dict[str, int]:
    """Map each installed file in a folder to its package's number of modules, or to 0 if none is compiled."""
    counts: dict[str, int] = {}
    for record in Path(root).glob("*.dist-info/RECORD"):
        names = _read_record(record)
        if any(name.endswith(_EXTENSION_SUFFIXES) for name in names):
            counts |= dict.fromkeys(
                names, sum(name.endswith((".py", *_EXTENSION_SUFFIXES)) for name in names)
            )
        else:
            counts |= {name: 0 for name in names if name not in counts}
    return counts


def _read_record(record: Path) -> list[str]:
    """Return the files that an installer has listed for a package, or none if the list is unreadable."""
    try:
        with record.open(encoding="utf-8", errors="replace", newline="") as lines:
            return [row[0] for row in csv.reader(lines) if row]
    except OSError, csv.Error:
        return []
