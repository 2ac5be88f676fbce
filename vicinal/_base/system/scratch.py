"""Where vicinal makes its own temporary folders.

A pool's worker may be killed, and cannot delete its folders then. It therefore makes them inside one that its
parent deletes. ``TMPDIR`` stays as it is, because the temporary files of the user's code are the user's.
"""

import contextlib
import tempfile
from collections.abc import Iterator

_parent_folder: str | None = None


def get_scratch_parent() -> str | None:
    """Return the argument ``dir`` for the functions of ``tempfile``."""
    return _parent_folder


def set_scratch_parent(folder: str | None) -> None:
    """Let this process make its temporary folders inside one from ``open_workers_folder``."""
    global _parent_folder
    _parent_folder = folder


@contextlib.contextmanager
def open_workers_folder() -> Iterator[str | None]:
    """Yield a folder for the workers of a pool, or None if none can be made. They may not need one."""
    with contextlib.ExitStack() as stack:
        name = None
        with contextlib.suppress(OSError):
            folder = tempfile.TemporaryDirectory("", "vicinal-", _parent_folder, ignore_cleanup_errors=True)
            name = stack.enter_context(folder)
        yield name
