"""The folder ``secrets`` of a generated project, which only its owner can read."""

from __future__ import annotations

import os
import shutil
import tempfile
from fnmatch import fnmatchcase
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal.broker._system.portability import O_BINARY, change_owner, is_posix
from vicinal.runner._deploy.project_writer import foreign_file_error, list_files

if TYPE_CHECKING:
    from collections.abc import Mapping

SECRETS_FOLDER = "secrets"
# The names of the generated files, one in each line. Copies of the user's modules can have any name.
INDEX_FILE = ".generated"
# Versions before 0.6 wrote no index. Their files had these names, except for the copies of the user's modules
# and data, which the project's main file lists.
_FORMER_FILES = (
    *("agent-*.json", "host-*.json", "recorder.json", "scenario.json", "ca.pem"),
    *("broker.pem", "broker-key.pem", "broker-acl", "broker-passwords", "broker-users.conf"),
    *("recorder.pem", "recorder-key.pem", "guest.pem", "guest-key.pem", "guest-acl", "guest-password*"),
)
# On Windows, a read-only file is no more private, and cannot be deleted by the next generation.
_SECRET_MODE = 0o400 if is_posix() else 0o600


def refuse_foreign_secrets(main_file: Path, command: str) -> None:
    """Raise ``UserError`` if replacing the folder would delete a file that vicinal did not generate.

    Args:
        main_file: the project's ``compose.yaml`` or ``kustomization.yaml``, which need not exist yet.
    """
    folder = main_file.with_name(SECRETS_FOLDER)
    if folder.is_symlink() or folder.is_file():
        raise foreign_file_error(folder, command)
    present = list_files(folder)
    if foreign := sorted(present - _select_generated_files(present, main_file)):
        raise foreign_file_error(folder / foreign[0], command)


def _select_generated_files(present: set[str], main_file: Path) -> set[str]:
    """Return those of the folder's files that an earlier generation wrote."""
    if INDEX_FILE in present:
        index = main_file.with_name(SECRETS_FOLDER) / INDEX_FILE
        return {INDEX_FILE, *index.read_text("utf-8", "replace").splitlines()}
    if not main_file.exists() or "recorder.json" not in present:
        return set()
    listing = main_file.read_text("utf-8", "replace")
    return {
        name
        for name in present
        if f"{SECRETS_FOLDER}/{name}" in listing or any(fnmatchcase(name, known) for known in _FORMER_FILES)
    }


def replace_secrets_directory(out: Path, files: Mapping[str, bytes], owner: tuple[int, int]) -> None:
    """Replace the whole ``secrets`` directory at once, because a mix of old and new password files would keep
    clients from connecting to the broker.
    """
    index = "".join(f"{name}\n" for name in sorted(files)).encode()
    made = Path(tempfile.mkdtemp(prefix=".secrets-", dir=out))  # only the owner has access (mode 0700)
    try:
        write_private_files(made, {**files, INDEX_FILE: index}, owner)
        folder = out / SECRETS_FOLDER
        shutil.rmtree(folder, ignore_errors=True)
        made.rename(folder)
    finally:
        shutil.rmtree(made, ignore_errors=True)


def write_private_files(folder: Path, files: Mapping[str, bytes], owner: tuple[int, int]) -> None:
    """Write files that only ``owner`` can read into an empty directory."""
    for name, content in files.items():
        for parent in reversed(Path(name).parents[:-1]):
            (folder / parent).mkdir(exist_ok=True)
            change_owner(folder / parent, owner)
        # Restrict the file's mode before writing the secret.
        handle = os.open(folder / name, os.O_WRONLY | os.O_CREAT | os.O_EXCL | O_BINARY, _SECRET_MODE)
        with os.fdopen(handle, "wb") as file:
            change_owner(handle, owner)
            file.write(content)
    change_owner(folder, owner)
