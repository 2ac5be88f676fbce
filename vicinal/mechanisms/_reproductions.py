"""What the reproductions of all papers share."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from vicinal._show.figures.canvas import PlotUnavailable

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.interface.reproduction import Verdict


def same_if(holds: bool) -> Verdict:
    """Return the verdict on a claim that the recorded runs decide."""
    return "same" if holds else "differs"


def draw_or_warn(draw: Callable[[], list[Path]], warn: Callable[[str], None]) -> list[Path]:
    """Draw figures and return their files. Without matplotlib, call ``warn`` and return no files."""
    try:
        return draw()
    except PlotUnavailable as error:
        warn(str(error))
        return []
