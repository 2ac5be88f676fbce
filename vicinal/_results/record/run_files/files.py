"""File helpers: atomic writes, and JSON reading with clear error messages."""

import contextlib
import json
import os
import shutil
from typing import TYPE_CHECKING, Any

from vicinal._base.system.atomic_files import replace_atomically
from vicinal._base.system.portability import sync_directory
from vicinal.errors import UserError

if TYPE_CHECKING:
    from pathlib import Path


def write_file_atomically(path: Path, content: bytes) -> None:
    """Write a file completely or not at all. An existing file keeps its permissions.

    Raises:
        OSError: naming ``path``.
    """
    try:
        if path.is_symlink() or (path.exists() and not _is_replaceable(path)):
            path.write_bytes(content)
            return
        with replace_atomically(path) as temporary, temporary.open("wb") as file:
            if path.exists():
                with contextlib.suppress(OSError):  # a Windows share may have no modes
                    shutil.copymode(path, temporary)
            file.write(content)
    except OSError as error:
        raise OSError(error.errno, error.strerror, str(path)) from error


def sync_files(folder: Path) -> None:
    """Make the files directly in a folder survive a power cut. It raises ``OSError``."""
    for path in folder.iterdir():
        if path.is_file() and path.suffix != ".tmp":
            # Another thread may just have removed it. Windows syncs only a file that is open for writing.
            with contextlib.suppress(FileNotFoundError), path.open("r+b") as file:
                os.fsync(file.fileno())
    sync_directory(folder)


def _is_replaceable(path: Path) -> bool:
    """Return whether a path is a writable regular file in a writable folder, unlike a pipe or a device."""
    return path.is_file() and os.access(path, os.W_OK) and os.access(path.parent, os.W_OK)


def encode_json_fast(data: object, indent: int | None = None) -> bytes | None:
    """Encode data with pydantic's JSON encoder, which is about ten times faster than the ``json`` module.

    Return None if the data needs the ``json`` module: for unknown types, non-ASCII text, or anything that
    looks like a non-finite number.
    """
    from pydantic_core import to_json

    try:
        text = to_json(data, indent=indent, inf_nan_mode="constants")
    except ValueError:
        return None
    return text if text.isascii() and b"NaN" not in text and b"Infinity" not in text else None


def read_json(path: Path, what: str) -> Any:
    """Read a JSON file specified by the user.

    Args:
        path: the file.
        what: description of the file, for error messages.

    Raises:
        UserError: if the file cannot be read or is not JSON.
    """
    try:
        return json.loads(path.read_bytes())
    except OSError as error:
        raise UserError(f"{what} {path}: {error.strerror}") from None
    except ValueError as error:
        raise UserError(f"{what} {path}: not JSON: {error}") from None
