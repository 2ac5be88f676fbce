"""Let a print replace the progress display in a terminal, also if another process draws that display."""

from __future__ import annotations

import os
import sys
from typing import Any, TextIO, cast

# Erase the cursor's line and all below it. A carriage return would flush a stream before its line is whole.
ERASE_PROGRESS = "\x1b[2K\x1b[G\x1b[J"


def is_started_by_notebook() -> bool:
    """Return whether a notebook has started this process. ``!command`` has a terminal that cannot erase."""
    return "JPY_PARENT_PID" in os.environ


class _ErasingStream:
    """A stream that erases the progress before it begins a line. The progress then draws itself below."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self._begins_line = True

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)

    def write(self, text: str) -> int:
        if text:
            self._stream.write(ERASE_PROGRESS + text if self._begins_line else text)
            self._begins_line = text.endswith("\n")
        return len(text)


def make_erasing(stream: TextIO) -> TextIO:
    """Return a stream whose lines replace the progress, or ``stream`` unless it is a terminal that can erase.

    A console of Windows may print the codes as text.
    """
    if sys.platform == "win32" or os.environ.get("TERM") in ("dumb", "unknown") or is_started_by_notebook():
        return stream
    if isinstance(stream, _ErasingStream) or not (hasattr(stream, "isatty") and stream.isatty()):
        return stream
    return cast("TextIO", _ErasingStream(stream))
