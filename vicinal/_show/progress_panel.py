"""The terminal's panel for the progress of a run, and how any display lets prints appear above it."""

import contextlib
import sys
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, TextIO, cast, override

from rich.console import Group
from rich.control import Control
from rich.live import Live
from rich.segment import ControlType, Segment, SegmentLines, Segments

from vicinal._base.system.terminal import ERASE_PROGRESS, share_terminal

if TYPE_CHECKING:
    from rich.console import Console, ConsoleRenderable


class _Panel(Live):
    """A display that leaves the cursor at its top, from where any process can erase it.

    rich leaves the cursor at the bottom, and counts lines to get back. After another process has printed, it
    would erase that print instead of the display.
    """

    @override
    def process_renderables(self, renderables: list[ConsoleRenderable]) -> list[ConsoleRenderable]:
        if not self.console.is_interactive:
            return renderables
        erase = Segments([Segment(ERASE_PROGRESS, control=[(ControlType.ERASE_IN_LINE, 2)])])
        lines = self.console.render_lines(self.renderable, pad=False)[: self.console.height - 1]
        return [erase, *renderables, SegmentLines(lines, new_lines=True), Control.move(y=-len(lines))]

    @override
    def stop(self) -> None:
        self.update(Group())
        super().stop()


def create_panel(console: Console) -> Live:
    """Return a display that is drawn on request, and vanishes when it stops."""
    kind = Live if sys.platform == "win32" else _Panel  # there, agents do not erase
    return kind(Group(), console=console, auto_refresh=False, transient=True, **choose_redirection())


def choose_redirection() -> dict[str, Any]:
    """Return the options of a display that keep rich from sending all prints to its own stream.

    On Windows no print erases the progress, so rich must place those that go to a terminal.
    """
    return {
        f"redirect_{name}": sys.platform == "win32" and stream is not None and stream.isatty()
        for name, stream in (("stdout", sys.stdout), ("stderr", sys.stderr))
    }


@contextlib.contextmanager
def keep_prints(console: Console) -> Iterator[None]:
    """Let prints appear above a display that begins and ends within the block, as those of agents do."""
    if sys.platform == "win32":
        console._markup = console._emoji = False  # rich would read a flushed print as markup
    with share_terminal(cast("TextIO", console.file)) as plain:
        console.file = plain
        yield
