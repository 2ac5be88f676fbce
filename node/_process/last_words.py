"""Keep what a process has to say when it is killed or crashes: its prints, and the line that it was in."""

import contextlib
import faulthandler
import io
import os
import re
import sys
from typing import TYPE_CHECKING, Any, override

from vicinal.node._user_code.source_files import format_location, is_user_file

if TYPE_CHECKING:
    from pathlib import Path

# A frame in the report of ``faulthandler``, and its escapes for other characters than ASCII.
_FRAME = re.compile(r'^  File "(.*)", line (\d+) in (.*)$', re.MULTILINE)
_ESCAPE = re.compile(r"\\(?:x[0-9a-f]{2}|u[0-9a-f]{4}|U[0-9a-f]{8})")

_reports_to_file = False
# This keeps the buffer open for code that replaces ``sys.stdout`` with its own wrapper of that buffer.
_stdout: Any = None


class _Output(io.FileIO):
    """Standard output whose reader, such as ``head``, may leave without failing the agent."""

    @override
    def write(self, data: Any, /) -> int:
        try:
            return super().write(data)
        except BrokenPipeError:
            return len(data)


def print_line_by_line() -> None:
    """Write each printed line at once, even to a file or a pipe."""
    global _stdout
    stream: Any = sys.stdout
    if getattr(stream, "line_buffering", True) or getattr(stream, "write_through", True):
        return
    stream.reconfigure(line_buffering=True)
    if sys.stdout is sys.__stdout__:
        raw = _Output(stream.fileno(), "w", closefd=False)
        raw.name = stream.name
        _stdout = io.TextIOWrapper(
            io.BufferedWriter(raw), stream.encoding, stream.errors, line_buffering=True
        )
        _stdout.mode = stream.mode
        sys.stdout = _stdout


def report_crashes(file: str | None = None) -> None:
    """Let a crash in compiled code write the stack to a file, or else to standard error.

    A report that the user has set up, as with ``PYTHONFAULTHANDLER``, stays as it is.
    """
    global _reports_to_file
    if faulthandler.is_enabled() and not _reports_to_file:
        return
    descriptor = 2
    if file is not None:
        with contextlib.suppress(OSError):
            descriptor = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    _reports_to_file = descriptor != 2
    faulthandler.enable(descriptor, all_threads=False)


def read_crash(file: Path) -> str:
    """Return the place in a crash's report, as " in solve (FILE, line N)", or "" if there was no crash."""
    try:
        report = file.read_text("ascii", "replace")
    except OSError:
        return ""
    frames = _FRAME.findall(_ESCAPE.sub(lambda escape: chr(int(escape[0][2:], 16)), report))
    for path, line, function in [frame for frame in frames if is_user_file(frame[0])] or frames:
        return f" in {function}{format_location(path, int(line))}"
    return ""
