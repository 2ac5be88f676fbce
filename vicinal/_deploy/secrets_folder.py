"""The folder ``secrets`` of a generated project, which only its owner can read."""

import logging
import os
import shutil
import tempfile
from collections.abc import Collection, Mapping
from pathlib import Path

from vicinal._base.system.portability import O_BINARY, change_owner, is_posix
from vicinal._base.system.private_folders import IGNORE_EVERYTHING, IGNORE_FILE, make_private_folder
from vicinal._deploy.project_writer import foreign_file_error, list_files

SECRETS_FOLDER = "secrets"
# The names of the generated files, one in each line. Copies of the user's modules can have any name.
INDEX_FILE = ".generated"
# Versions before 0.6 wrote no index, but always this file.
_RECORDER_FILE = "recorder.json"
# On Windows, a read-only file is no more private, and cannot be deleted by the next generation.
_SECRET_MODE = 0o400 if is_posix() else 0o600


def refuse_foreign_secrets(out: Path, command: str) -> None:
    """Raise ``UserError`` if replacing the folder would delete a file that vicinal did not generate."""
    folder = out / SECRETS_FOLDER
    if folder.is_symlink() or folder.is_file():
        raise foreign_file_error(folder, command)
    if _is_from_earlier_version(folder):
        return
    index = folder / INDEX_FILE
    generated = index.read_text("utf-8", "replace").splitlines() if index.exists() else []
    if foreign := sorted(list_files(folder) - {INDEX_FILE, *generated}):
        raise foreign_file_error(folder / foreign[0], command)


def _is_from_earlier_version(folder: Path) -> bool:
    return (folder / _RECORDER_FILE).exists() and not (folder / INDEX_FILE).exists()


def _set_aside(folder: Path, names: Collection[str]) -> None:
    """Move files that may be the user's into a new private folder beside ``folder``, which Git ignores."""
    backup = Path(tempfile.mkdtemp(prefix="former-secrets-", dir=folder.parent))
    make_private_folder(backup)
    for name in names:
        destination = backup / SECRETS_FOLDER / name
        destination.parent.mkdir(parents=True, exist_ok=True)
        (folder / name).rename(destination)
    logging.getLogger("vicinal").warning(
        "%s: moved %s, which the project does not use, to %s; delete that folder unless you need them",
        folder,
        ", ".join(sorted(names)),
        backup,
    )


def replace_secrets_directory(
    out: Path, files: Mapping[str, bytes], owner: tuple[int, int], *, mode: int = _SECRET_MODE
) -> None:
    """Replace the whole ``secrets`` directory at once, because a mix of old and new password files would keep
    clients from connecting to the broker.
    """
    files = {**files, IGNORE_FILE: IGNORE_EVERYTHING}  # the folder may be copied out of its project
    index = "".join(f"{name}\n" for name in sorted(files)).encode()
    staging = Path(tempfile.mkdtemp(prefix=".secrets-", dir=out))  # only the owner has access (mode 0700)
    try:
        write_private_files(staging, {**files, INDEX_FILE: index}, owner, mode=mode)
        folder = out / SECRETS_FOLDER
        if _is_from_earlier_version(folder) and (unused := list_files(folder) - files.keys()):
            _set_aside(folder, unused)
        shutil.rmtree(folder, ignore_errors=True)
        staging.rename(folder)
    finally:
        shutil.rmtree(staging, ignore_errors=True)


def write_private_files(
    folder: Path, files: Mapping[str, bytes], owner: tuple[int, int], *, mode: int = _SECRET_MODE
) -> None:
    """Write files that only ``owner`` can read into an empty directory."""
    for name, content in files.items():
        for parent in reversed(Path(name).parents[:-1]):
            (folder / parent).mkdir(exist_ok=True)
            change_owner(folder / parent, owner)
        # Restrict the file's mode before writing the secret.
        handle = os.open(folder / name, os.O_WRONLY | os.O_CREAT | os.O_EXCL | O_BINARY, mode)
        with os.fdopen(handle, "wb") as file:
            change_owner(handle, owner)
            file.write(content)
    change_owner(folder, owner)
