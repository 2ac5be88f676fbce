"""File helpers: atomic writes, and JSON reading with clear error messages."""

from __future__ import annotations

import contextlib
import json
import os
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal.runner.errors import UserError

if TYPE_CHECKING:
    from collections.abc import Iterator


@contextlib.contextmanager
def complete(path: str | os.PathLike[str]) -> Iterator[Path]:
    """Yield a temporary path that atomically replaces ``path`` if the block exits without an exception.

    Raises:
        OSError: if the file cannot be replaced.
    """
    path = Path(path)
    # Use an absolute path: pyarrow treats ``run-12:30/a`` as a URL and expands ``~/a`` to the home folder.
    temporary = path.absolute().with_name(f".{path.name}.tmp")
    try:
        yield temporary
        os.replace(temporary, path)
    except BaseException:
        with contextlib.suppress(OSError):  # do not mask the original exception
            temporary.unlink()
        raise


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
