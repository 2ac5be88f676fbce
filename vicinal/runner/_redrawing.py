"""Keep stale copies of a progress bar out of a terminal, also if another process than the bar's prints."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any, TextIO, cast

if TYPE_CHECKING:
    from rich.console import Console

# Erase the line, and go to its start. A carriage return would flush the stream before the line is whole.
_ERASE_LINE = "\x1b[2K\x1b[G"


def can_redraw(console: Console) -> bool:
    """Return whether a display can erase itself. In a notebook, ``!vicinal`` has a terminal that cannot."""
    return console.is_terminal and "JPY_PARENT_PID" not in os.environ


class _BarEraser:
    """A stream that erases the terminal's line before it begins one. The bar then draws itself below."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self._begins_line = True

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)

    def write(self, text: str) -> int:
        if text:
            self._stream.write(_ERASE_LINE + text if self._begins_line else text)
            self._begins_line = text.endswith("\n")
        return len(text)


def add_bar_eraser(stream: TextIO) -> TextIO:
    """Return a stream whose lines replace a progress bar, or ``stream`` itself if it can meet no bar."""
    if not (hasattr(stream, "isatty") and stream.isatty()):
        return stream
    from rich.console import Console

    console = Console(stderr=True)
    understands_erasing = can_redraw(console) and not (console.legacy_windows or console.is_dumb_terminal)
    return cast("TextIO", _BarEraser(stream)) if understands_erasing else stream
