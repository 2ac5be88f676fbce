"""Show the progress of runs started from Python. Notebooks get one line that updates in place; other callers
get the command line's progress display on stderr.
"""

import contextlib
import importlib
import math
import sys
import time
from collections.abc import Callable, Collection, Iterator
from typing import TYPE_CHECKING, Any

from vicinal._base.spelling import format_count

if TYPE_CHECKING:
    Watch = Callable[[str, dict[str, Any]], None]

_REDRAW_SECONDS = 0.2


def in_notebook() -> bool:
    """Return whether this program is the kernel of a notebook."""
    ipython = sys.modules.get("IPython")
    get_shell = getattr(ipython, "get_ipython", None)
    return get_shell is not None and hasattr(get_shell(), "kernel")


class NotebookLine:
    """A line of progress text in a notebook cell's output. It updates in place without a widget extension."""

    def __init__(self, text: str) -> None:
        display = importlib.import_module("IPython.display").display
        self._handle = display({"text/plain": text}, raw=True, display_id=True)
        self._drawn = -math.inf

    def update(self, describe: Callable[[], str]) -> None:
        if time.monotonic() - self._drawn >= _REDRAW_SECONDS:
            self._handle.update({"text/plain": describe()}, raw=True)
            self._drawn = time.monotonic()

    def close(self) -> None:
        self._handle.update({"text/plain": ""}, raw=True)


@contextlib.contextmanager
def show_run_progress(
    agents: Collection[str], watch: Watch, *, progress: bool | None, local: bool
) -> Iterator[Watch]:
    """Yield a callback that shows a run's progress and also calls ``watch``."""
    notebook = in_notebook()
    if not (notebook if progress is None else progress):
        yield watch
        return
    from rich.console import Console

    from vicinal._show.progress import RunProgressDisplay

    if not notebook:
        sys.stderr.write(f"starting: {format_count(len(agents), 'agent')}\n")
    with contextlib.ExitStack() as stack:
        in_process_label = "in one process" if local else None
        display = stack.enter_context(
            RunProgressDisplay(Console(stderr=True), agents, quiet=notebook, together=in_process_label)
        )

        def describe() -> str:
            return "; ".join(f"{name}: {text}" for name, text in display.panel_lines().items())

        line = stack.enter_context(contextlib.closing(NotebookLine(describe()))) if notebook else None

        def update(agent: str, report: dict[str, Any]) -> None:
            display.update(agent, report)
            if line is not None:
                line.update(describe)
            watch(agent, report)

        yield update


@contextlib.contextmanager
def show_finished_runs(total: int | None, *, progress: bool | None) -> Iterator[Callable[[str], None]]:
    """Display how many of ``total`` runs have finished. Yield a function to call after each run, with a
    remark to show beside the count. ``total`` is None if it is not known in advance.
    """
    from rich.console import Console

    from vicinal._show.progress_counter import ProgressCounter

    quiet = not (in_notebook() if progress is None else progress)
    with ProgressCounter(Console(stderr=True, emoji=False), "runs", total, quiet=quiet) as progress_counter:
        yield progress_counter.advance
