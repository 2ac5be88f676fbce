"""Portable versions of the system calls that differ between Linux, macOS and Windows."""

import contextlib
import errno
import logging
import os
import signal
import sys
import threading
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path

# Pass this flag to ``os.open`` for binary data. Without it, Windows translates line ends.
O_BINARY: int = getattr(os, "O_BINARY", 0)
NEEDS_POSIX = "needs Linux or macOS (on Windows, use WSL)"
# Seconds for which Windows may refuse to replace a file, because a reader or a virus scanner has it open.
_REPLACE_TIMEOUT = 2.0
_REPLACE_RETRY_SECONDS = 0.01


def is_posix() -> bool:
    """Return whether the system has ``fork``, POSIX signals and numeric user ids. Windows does not."""
    return hasattr(os, "fork")


def limit_pool_size(workers: int) -> int:
    """Cap the size of a process pool. On Windows, ``ProcessPoolExecutor`` accepts at most 61 workers."""
    return workers if is_posix() else min(workers, 61)


def current_owner() -> tuple[int, int]:
    """Return the ids of this process's user and group. Windows has none, so return root's there."""
    return (os.getuid(), os.getgid()) if is_posix() else (0, 0)


def change_owner(file: Path | int, owner: tuple[int, int]) -> None:
    """Give a path or an open file to a user and a group. Do nothing on Windows."""
    if is_posix():
        os.chown(file, *owner)


def replace_file(source: Path, target: Path) -> None:
    """Rename a file as ``os.replace`` does. On Windows, wait a little for programs that have either open."""
    deadline = time.monotonic() + _REPLACE_TIMEOUT
    while True:
        try:
            return os.replace(source, target)
        except PermissionError:
            if is_posix() or time.monotonic() > deadline:
                raise
        time.sleep(_REPLACE_RETRY_SECONDS)


def sync_directory(path: Path) -> None:
    """Write a directory's entries to disk. Do nothing on Windows, where a directory cannot be opened."""
    if is_posix():
        descriptor = os.open(path, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)


@contextlib.contextmanager
def lock_file(path: Path) -> Iterator[None]:
    """Hold an exclusive advisory lock on a file. The system releases the lock if the process is killed.

    Raises:
        BlockingIOError: if the file is already locked.
        OSError: if the lock cannot be created.
    """
    if is_posix():
        import fcntl

        with path.open("ab") as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            yield
        return
    # On Windows, a lock also blocks readers of the file, so lock a separate file instead. Use SQLite for
    # this, because it has the only portable file lock in the standard library.
    import sqlite3

    with contextlib.ExitStack() as stack:
        try:
            database = sqlite3.connect(_name_lock_database(path), timeout=0, check_same_thread=False)
            stack.callback(database.close)
            database.execute("BEGIN EXCLUSIVE")
        except sqlite3.Error as error:
            code = errno.EAGAIN if error.sqlite_errorcode == sqlite3.SQLITE_BUSY else errno.EIO
            raise OSError(code, str(error), str(path)) from None
        yield


def is_file_locked(path: Path) -> bool:
    """Return whether someone holds ``lock_file``. This creates no file, but blocks that lock for a moment."""
    if is_posix():
        import fcntl

        try:
            with path.open("rb") as file:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except OSError as error:
            return isinstance(error, BlockingIOError)
        return False
    import sqlite3

    address = f"{_name_lock_database(path).absolute().as_uri()}?mode=ro"
    try:
        with contextlib.closing(sqlite3.connect(address, timeout=0, uri=True)) as database:
            database.execute("SELECT 1 FROM sqlite_master")
    except sqlite3.Error as error:
        return error.sqlite_errorcode == sqlite3.SQLITE_BUSY
    return False


def _name_lock_database(path: Path) -> Path:
    return path.with_name(f".{path.name}.lock")


def allow_busy_wakeup_socket() -> None:
    """On Windows, let a signal find the event loop's wakeup socket busy without printing a traceback.

    That loop ignores the bytes on the socket, and whatever keeps the socket busy wakes it too. Call this once
    the loop exists. Only the main thread's loop receives signals.
    """
    if sys.platform == "win32" and threading.current_thread() is threading.main_thread():
        signal.set_wakeup_fd(signal.set_wakeup_fd(-1), warn_on_full_buffer=False)


def hide_reset_tracebacks() -> None:
    """On Windows, keep asyncio from logging a traceback when it closes a connection that the peer has reset.

    The protocol has already been told of the loss by then (CPython issue 83037).
    """
    if sys.platform == "win32":
        logging.getLogger("asyncio").addFilter(_is_worth_logging)


def _is_worth_logging(record: logging.LogRecord) -> bool:
    is_reset = bool(record.exc_info and isinstance(record.exc_info[1], ConnectionResetError))
    return not (is_reset and "_ProactorBasePipeTransport._call_connection_lost" in record.getMessage())


def is_running(pid: int) -> bool:
    """Return whether a process with this id is running on this machine."""
    import psutil  # agents do without it, and so start faster

    try:
        return bool(psutil.Process(pid).status() != psutil.STATUS_ZOMBIE)
    except psutil.Error as error:
        return isinstance(error, psutil.AccessDenied)  # the process belongs to another user
