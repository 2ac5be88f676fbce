"""Simulate ``fcntl.flock`` for ``run_program``.

All agents share one process, so a real lock would survive a simulated crash, and would block other agents.
"""

import contextlib
import errno
import os
import weakref
from typing import TYPE_CHECKING, Any

with contextlib.suppress(ImportError):  # Windows has no flock to replace
    import fcntl

if TYPE_CHECKING:
    from vicinal._explore.programs.threads import ProgramThread

_RETRY_SECONDS = 0.01  # arbitrary


class FileLock:
    """A lock on an open file, which is given as an object or as a descriptor."""

    def __init__(self, file: Any, operation: int) -> None:
        self.descriptor: int = file if isinstance(file, int) else file.fileno()
        # A strong reference would keep the file open.
        self._file = None if isinstance(file, int) else weakref.ref(file)
        self._status = os.fstat(self.descriptor)
        self._is_shared = bool(operation & fcntl.LOCK_SH)

    def blocks(self, other: FileLock) -> bool:
        if (self._is_shared and other._is_shared) or not os.path.samestat(self._status, other._status):
            return False
        if self._file is not None:
            file = self._file()
            return file is not None and not getattr(file, "closed", False)
        try:
            return os.path.samestat(self._status, os.fstat(self.descriptor))
        except OSError:  # it has been closed
            return False


def lock_file(thread: ProgramThread, file: Any, operation: int) -> None:
    """Replace ``flock``. A lock conflicts only with other locks of the same execution of the program."""
    locks = thread.program.process.file_locks
    wanted = FileLock(file, operation)
    locks.pop(wanted.descriptor, None)
    if operation & fcntl.LOCK_UN:
        return
    while any(lock.blocks(wanted) for lock in locks.values()):
        if operation & fcntl.LOCK_NB:
            raise BlockingIOError(errno.EWOULDBLOCK, os.strerror(errno.EWOULDBLOCK))
        thread.sleep(_RETRY_SECONDS)
    locks[wanted.descriptor] = wanted
