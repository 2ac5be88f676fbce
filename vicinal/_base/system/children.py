"""Start, watch and kill child processes in the same way on Linux, macOS and Windows."""

import contextlib
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import asyncio

# On Windows, ``os.kill`` ends the process at once and makes this number its exit code.
SIGKILL: int = getattr(signal, "SIGKILL", 9)
# Windows reports a kill only through the exit code. The Task Manager, taskkill and ``Popen.kill`` give 1.
_WINDOWS_KILL_CODES = (1, SIGKILL, signal.SIGTERM)
# Windows' exit codes from this one on are crashes, such as an access violation.
_FIRST_WINDOWS_CRASH_CODE = 0xC000_0000

if sys.platform == "win32":
    # The options of ``Popen`` that keep the terminal's Ctrl-C from a child, which its parent stops instead.
    SHIELD_FROM_CTRL_C: dict[str, Any] = {"creationflags": subprocess.CREATE_NEW_PROCESS_GROUP}
    # The exit code of a child that fails by itself, which must differ from those of a kill.
    FAILURE_EXIT_CODE = 70
else:
    SHIELD_FROM_CTRL_C: dict[str, Any] = {"start_new_session": True}
    FAILURE_EXIT_CODE = 1


def send_signal(pid: int, number: int) -> None:
    """Send a signal, unless the process has exited. On Windows, the signal must be ``SIGKILL``."""
    # Windows has no particular error for a process that has exited.
    with contextlib.suppress(OSError if sys.platform == "win32" else ProcessLookupError):
        os.kill(pid, number)


def normalise_exit_code(code: int) -> int:
    """Return a child's exit code as POSIX reports it: negative if the child was killed or has crashed."""
    if sys.platform == "win32" and (code in _WINDOWS_KILL_CODES or code >= _FIRST_WINDOWS_CRASH_CODE):
        return -SIGKILL
    return 1 if code == FAILURE_EXIT_CODE else code


async def open_standard_input(limit: int = 1 << 16) -> asyncio.StreamReader:
    """Return the pipe on standard input as a stream, whose lines may have ``limit`` bytes."""
    import asyncio

    loop = asyncio.get_running_loop()
    reader = asyncio.StreamReader(limit=limit)
    if sys.platform == "win32":
        _copy_standard_input_in_thread(loop, reader)  # the loop cannot watch an inherited pipe
    else:
        await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    return reader


def _copy_standard_input_in_thread(loop: asyncio.AbstractEventLoop, reader: asyncio.StreamReader) -> None:
    # Move the pipe away first, because loading a library can hang while a thread reads standard input.
    pipe = os.dup(0)
    with open(os.devnull, "rb") as nothing:
        os.dup2(nothing.fileno(), 0)

    def copy() -> None:
        with contextlib.suppress(RuntimeError):  # the loop has closed
            with contextlib.suppress(OSError):  # a broken pipe is the end of the input
                while data := os.read(pipe, 65536):
                    loop.call_soon_threadsafe(reader.feed_data, data)
            loop.call_soon_threadsafe(reader.feed_eof)

    threading.Thread(target=copy, name="standard-input", daemon=True).start()


def start_with_socket(command: Sequence[str], sock: socket.socket) -> subprocess.Popen[bytes]:
    """Start a child with a copy of a socket, and a pipe on its standard input. Ctrl-C does not reach it.

    The child gets one more argument, which it passes to ``receive_socket``.
    """
    command = [*command, str(sock.fileno())]
    if sys.platform == "win32":
        child = subprocess.Popen(
            command, 0, stdin=subprocess.PIPE, stdout=subprocess.PIPE, **SHIELD_FROM_CTRL_C
        )
        assert child.stdin is not None
        assert child.stdout is not None
        # In a virtual environment, ``child.pid`` is only a launcher's, so the child tells its own.
        if pid := child.stdout.readline():
            child.stdin.write(sock.share(int(pid)).hex().encode() + b"\n")
            child.stdout.readline()
        child.stdout.close()
    else:
        child = subprocess.Popen(
            command, stdin=subprocess.PIPE, pass_fds=[sock.fileno()], **SHIELD_FROM_CTRL_C
        )
    return child


def receive_socket(argument: str) -> socket.socket:
    """Return the socket that the parent has passed to ``start_with_socket``."""
    if sys.platform == "win32":
        os.write(1, f"{os.getpid()}\n".encode())
        sock = socket.fromshare(bytes.fromhex(sys.stdin.readline()))
        os.write(1, b"received\n")  # the parent may now close its copy
    else:
        sock = socket.socket(fileno=int(argument))
    return sock
