"""Let a print replace the progress display in a terminal, also if another process draws that display."""

from __future__ import annotations

import contextlib
import io
import os
import sys
from collections.abc import Iterator
from typing import Any, BinaryIO, TextIO, cast

ERASE_PROGRESS = "\x1b[2K\x1b[G\x1b[J"  # the cursor's line, and all below it

_displays = 0  # how many of them this process shows, or is about to show
# A stream closes its buffer when it is freed, although the user's own stream may still write to that buffer.
_replaced_streams: list[TextIO] = []


def is_started_by_notebook() -> bool:
    """Return whether a notebook has started this process. ``!command`` has a terminal that cannot erase."""
    return "JPY_PARENT_PID" in os.environ


@contextlib.contextmanager
def announce_progress() -> Iterator[None]:
    """Mark the block in which a progress display may be on the terminal."""
    global _displays
    _displays += 1
    try:
        yield
    finally:
        _displays -= 1


def is_progress_announced() -> bool:
    """Return whether a process that starts now should call ``print_above_progress``."""
    return _displays > 0


def print_above_progress() -> None:
    """Let all further prints of this process replace the progress that its parent draws."""
    sys.stdout = make_erasing(sys.stdout)
    sys.stderr = make_erasing(sys.stderr)
    _replaced_streams.extend((sys.stdout, sys.stderr))


def make_erasing(stream: TextIO) -> TextIO:
    """Return a stream whose lines replace the progress, or ``stream`` unless it is a terminal that can erase.

    A console of Windows may print the codes as text.
    """
    if sys.platform == "win32" or os.environ.get("TERM") in ("dumb", "unknown") or is_started_by_notebook():
        return stream
    if not isinstance(stream, io.TextIOWrapper) or not stream.isatty():
        return stream
    stream.flush()
    buffer: Any = _ErasingBuffer(stream.buffer)
    erasing: Any = io.TextIOWrapper(buffer, stream.encoding, stream.errors, line_buffering=True)
    erasing.mode = getattr(stream, "mode", "w")
    return cast("TextIO", erasing)


class _ErasingBuffer(io.BufferedIOBase):
    """A buffer that erases the progress when it is flushed. The progress then draws itself below.

    It ends an unfinished line, which the progress or another process would erase. The exception is a bar of
    the user's, which returns to the start of its line.
    """

    def __init__(self, terminal: BinaryIO) -> None:
        self._terminal = terminal
        self._unwritten = bytearray()
        self._users_bar = b""  # its last state, which a line break must keep

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):  # through one of these, a freed stream would warn that the terminal is open
            raise AttributeError(name)
        return getattr(self._terminal, name)

    def fileno(self) -> int:
        return self._terminal.fileno()

    def isatty(self) -> bool:
        return self._terminal.isatty()

    def writable(self) -> bool:
        return True

    def write(self, data: Any, /) -> int:
        self._unwritten += data
        return len(data)

    def flush(self) -> None:
        # A line break flushes the stream by itself, and the print may then go on with the rest.
        end = self._unwritten.rfind(b"\n") + 1 or len(self._unwritten)
        data = bytes(self._unwritten[:end])
        del self._unwritten[:end]
        if not data:
            return
        if self.isatty():  # an agent may have redirected the descriptor, to capture a solver's output
            data = ERASE_PROGRESS.encode() + self._complete_line(data)
        self._terminal.write(data)
        self._terminal.flush()

    def _complete_line(self, data: bytes) -> bytes:
        """Return what must stand on the screen after the line has been erased."""
        if data.startswith(b"\n"):
            data = self._users_bar + data
        is_bar = not data.endswith(b"\n") and (data.startswith(b"\r") or data.endswith(b"\r"))
        self._users_bar = data if is_bar else b""
        return data if is_bar or data.endswith(b"\n") else data + b"\n"
