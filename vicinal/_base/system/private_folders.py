"""Create the folders that hold private values, which neither other users nor Git may see."""

import contextlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path

IGNORE_FILE = ".gitignore"
IGNORE_EVERYTHING = b"# Written by vicinal, because this folder holds private values.\n*\n"


def make_private_folder(folder: Path, *, exist_ok: bool = True) -> None:
    """Create a folder that only its owner can read and that Git ignores, and any missing parents.

    An existing folder keeps its mode, and gets a ``.gitignore`` only if it is empty, because its files may be
    the user's.

    Raises:
        OSError: as ``Path.mkdir``.
    """
    folder.mkdir(mode=0o700, parents=True, exist_ok=exist_ok)
    if not any(folder.iterdir()):
        (folder / IGNORE_FILE).write_bytes(IGNORE_EVERYTHING)


def is_own_ignore_file(path: Path) -> bool:
    """Return whether ``make_private_folder`` has written this file."""
    return path.name == IGNORE_FILE and path.is_file() and path.read_bytes() == IGNORE_EVERYTHING


def remove_unused_folder(folder: Path) -> None:
    """Undo ``make_private_folder``, unless the folder has got other files or is gone."""
    with contextlib.suppress(OSError):
        if all(map(is_own_ignore_file, folder.iterdir())):
            (folder / IGNORE_FILE).unlink(missing_ok=True)
            folder.rmdir()
