"""Let a print replace the progress display in a terminal, also if another process draws that display."""

from __future__ import annotations

import contextlib
import io
import os
import sys
from collections.abc import Iterator
from typing import Any, BinaryIO, TextIO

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
    return io.TextIOWrapper(buffer, stream.encoding, stream.errors, line_buffering=True)


class _ErasingBuffer(io.BufferedIOBase):
    """A buffer that erases the progress when it is flushed. The progress then draws itself below.

    It ends an unfinished line, which the progress or another process would erase. The exception is a bar of
    the user's, which returns to the start of its line.
    """

    def __init__(self, terminal: BinaryIO) -> None:
        self._terminal = terminal
        self._unwritten = bytearray()

    @property
    def name(self) -> str:
        return self._terminal.name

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
        data = self._unwritten[:end]
        del self._unwritten[:end]
        if not data:
            return
        if self.isatty():  # an agent may have redirected the descriptor, to capture a solver's output
            is_finished = data.endswith((b"\n", b"\r")) or data.startswith(b"\r")
            data[:0] = ERASE_PROGRESS.encode()
            data += b"" if is_finished else b"\n"
        self._terminal.write(data)
        self._terminal.flush()
