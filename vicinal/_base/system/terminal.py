"""Let a print replace the progress display in a terminal, also if another process draws that display.

This handling of streams is final: ``sys.stdout`` and ``sys.stderr`` are wrapped, and nothing else. Whatever
reaches the terminal in another way may write over the progress. That includes a stream of the user's own
class, and a handler of ``logging`` that was made earlier. The cure for those is to show no progress.
"""

import contextlib
import io
import os
import sys
import threading
from collections import deque
from collections.abc import Iterator
from typing import Any, BinaryIO, TextIO, cast, override

ERASE_PROGRESS = "\x1b[2K\x1b[G\x1b[J"  # the cursor's line, and all below it

_lock = threading.RLock()  # displays in several threads may begin and end in any order
_displays = 0  # how many of them this process or its parent shows, or is about to show
_shown_here = 0  # how many of them this process has on the terminal
# While it has any: the name in ``sys``, the plain stream and the erasing one, for each that was replaced.
_replaced: list[tuple[str, TextIO, TextIO]] = []
# The latest erasing streams. Another thread's ``print`` may still use one, and does not keep it alive itself.
_retired: deque[TextIO] = deque(maxlen=200)


class StreamWrapper:
    """A stream that passes its text on to another. ``make_erasing`` keeps it on the outside."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream

    def __getattr__(self, name: str) -> object:
        return getattr(self._stream, name)


def is_started_by_notebook() -> bool:
    """Return whether a notebook has started this process. ``!command`` has a terminal that cannot erase."""
    return "JPY_PARENT_PID" in os.environ


@contextlib.contextmanager
def announce_progress() -> Iterator[None]:
    """Mark the block in which a progress display may be on the terminal."""
    global _displays
    with _lock:
        _displays += 1
    try:
        yield
    finally:
        with _lock:
            _displays -= 1


def is_progress_announced() -> bool:
    """Return whether a process that starts now should call ``print_above_progress``."""
    return _displays > 0


def print_above_progress() -> None:
    """Let all further prints of this process replace the progress that its parent draws."""
    global _displays
    _displays += 1
    sys.stdout = make_erasing(sys.stdout)
    sys.stderr = make_erasing(sys.stderr)


@contextlib.contextmanager
def share_terminal(stream: TextIO) -> Iterator[TextIO]:
    """Let this process's prints replace the progress that it draws on ``stream`` during the block.

    Yield the stream on which to draw, which erases nothing. The last block to end restores the streams.
    """
    global _shown_here
    with _lock:
        _shown_here += 1
    try:
        with _lock:
            if _shown_here == 1:
                _replace_streams()
            own = next((plain for _, plain, erasing in _replaced if erasing is stream), stream)
        with announce_progress():
            yield own
    finally:
        with _lock:
            _shown_here -= 1
            if not _shown_here:
                _restore_streams()


def _replace_streams() -> None:
    for name in ("stdout", "stderr"):
        plain = getattr(sys, name)
        if (erasing := make_erasing(plain)) is not plain:
            _replaced.append((name, plain, erasing))
            setattr(sys, name, erasing)


def _restore_streams() -> None:
    while _replaced:
        name, plain, erasing = _replaced.pop()
        setattr(sys, name, plain)
        _retired.append(erasing)
        # An agent may have detached the buffer, or the user may have closed the terminal.
        with contextlib.suppress(ValueError, OSError):
            erasing.flush()  # up to the last line break
            erasing.flush()  # and the rest


def make_erasing(stream: TextIO) -> TextIO:
    """Return a stream whose lines replace the progress, or ``stream`` unless it is a terminal that can erase.

    A console of Windows may print the codes as text.
    """
    if sys.platform == "win32" or os.environ.get("TERM") in ("dumb", "unknown") or is_started_by_notebook():
        return stream
    if isinstance(stream, StreamWrapper):
        inner = make_erasing(stream._stream)
        return stream if inner is stream._stream else type(stream)(inner)
    if not isinstance(stream, io.TextIOWrapper) or not _is_plain_terminal(stream):
        return stream
    stream.flush()
    buffer: Any = _ErasingBuffer(stream.buffer)
    erasing: Any = io.TextIOWrapper(buffer, stream.encoding, stream.errors, line_buffering=True)
    erasing.mode = getattr(stream, "mode", "w")
    return cast("TextIO", erasing)


def _is_plain_terminal(stream: TextIO) -> bool:
    try:
        return stream.isatty() and not isinstance(stream.buffer, _ErasingBuffer)
    except ValueError:  # it is closed or detached
        return False


class _ErasingBuffer(io.BufferedIOBase):
    """A buffer that erases the progress when it is flushed. The progress then draws itself below.

    It ends an unfinished line, which the progress or another process would erase. The exception is a bar of
    the user's, which returns to the start of its line. Once the progress has ended, it changes nothing,
    because a handler of ``logging`` that an agent has made still writes to it.
    """

    def __init__(self, terminal: BinaryIO) -> None:
        self._terminal = terminal
        self._unwritten = bytearray()
        self._users_bar = b""  # its last state, which a line break must keep

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):  # through one of these, a freed stream would warn that the terminal is open
            raise AttributeError(name)
        return getattr(self._terminal, name)

    @override
    def fileno(self) -> int:
        return self._terminal.fileno()

    @override
    def isatty(self) -> bool:
        return self._terminal.isatty()

    @override
    def writable(self) -> bool:
        return True

    @override
    def write(self, data: Any, /) -> int:
        self._unwritten += data
        return len(data)

    @override
    def close(self) -> None:
        """Only flush. A freed stream closes its buffer, although the user's own stream may share that."""
        self.flush()

    @override
    def flush(self) -> None:
        # A line break flushes the stream by itself, and the print may then go on with the rest.
        end = self._unwritten.rfind(b"\n") + 1 or len(self._unwritten)
        data = bytes(self._unwritten[:end])
        del self._unwritten[:end]
        if not data:
            return
        # An agent may have redirected the descriptor, to capture a solver's output.
        if is_progress_announced() and self.isatty():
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
