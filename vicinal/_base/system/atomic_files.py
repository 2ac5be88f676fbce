"""Replace a file completely or not at all."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

from vicinal._base.system.portability import replace_file, sync_directory


@contextlib.contextmanager
def replace_atomically(path: str | os.PathLike[str], temporary: Path | None = None) -> Iterator[Path]:
    """Yield a temporary path that atomically replaces ``path`` if the block exits without an exception.

    Args:
        temporary: a path in the same folder, if the usual one will not do, as when several processes write.
    Raises:
        OSError: if the file cannot be replaced.
    """
    path = Path(path)
    # Use an absolute path: pyarrow treats ``run-12:30/a`` as a URL and expands ``~/a`` to the home folder.
    temporary = temporary or path.absolute().with_name(f".{path.name}.tmp")
    try:
        yield temporary
        replace_file(temporary, path)
    except BaseException:
        with contextlib.suppress(OSError):  # do not mask the original exception
            temporary.unlink()
        raise


def write_file_durably(path: Path, content: bytes, mode: int = 0o666, *, is_temporary: bool = False) -> None:
    """Replace a file so that a power cut leaves the old or the new content. It raises ``OSError``.

    Args:
        mode: the new file's permissions, before the umask.
        is_temporary: whether nobody would read the file after a power cut. It is then not synced, and
            survives only the end of this process.
    """
    with (
        replace_atomically(path) as temporary,
        open(temporary, "wb", opener=lambda name, flags: os.open(name, flags, mode)) as file,
    ):
        file.write(content)
        file.flush()
        if not is_temporary:
            os.fsync(file.fileno())
    if not is_temporary:
        sync_directory(path.parent)
