"""Progress display for long tasks: a bar on a terminal, one line in a notebook, periodic lines otherwise."""

import contextlib
import time
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Self

from rich.progress import (
    BarColumn,
    MofNCompleteColumn,
    Progress,
    SpinnerColumn,
    TextColumn,
    TimeElapsedColumn,
)

from vicinal._base.system.terminal import is_started_by_notebook
from vicinal._show.progress_panel import choose_redirection, keep_prints
from vicinal._show.python_progress import NotebookLine, in_notebook

if TYPE_CHECKING:
    from rich.console import Console

# Seconds between progress lines when the output is not a terminal.
LINE_EVERY = 10.0


class ProgressCounter:
    """Context manager that shows how many steps of a task are complete.

    Args:
        console: output console. Use stderr, so that stdout contains only results.
        what: description of the task.
        total: number of steps. If None, only the elapsed time is shown.
        quiet: suppress all output.
        clock: monotonic clock in seconds, replaceable in tests.
    """

    def __init__(
        self,
        console: Console,
        what: str,
        total: int | None = None,
        *,
        quiet: bool = False,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._console = console
        self._description = what
        self._total = total
        self._clock = clock
        self._done = 0
        self._line = NotebookLine(self._describe_count()) if in_notebook() and not quiet else None
        has_bar = console.is_terminal and not (in_notebook() or is_started_by_notebook())
        self._prints_lines = not (quiet or has_bar or in_notebook())
        self._began = self._printed_at = clock()
        count_columns = (BarColumn(), MofNCompleteColumn()) if total is not None else (SpinnerColumn(),)
        self._bar = Progress(
            TextColumn("{task.description}", markup=False),
            *count_columns,
            TextColumn("{task.fields[more]}", markup=False),
            TimeElapsedColumn(),
            console=console,
            transient=True,
            disable=quiet or not has_bar,
            **choose_redirection(),
        )
        self._task = self._bar.add_task(what, total=total, more="")
        self._undo = contextlib.ExitStack()

    def __enter__(self) -> Self:
        if not self._bar.disable:
            self._undo.enter_context(keep_prints(self._console))
        self._undo.callback(self._bar.stop)
        self._bar.start()
        return self

    def __exit__(self, *exception: object) -> None:
        self._undo.close()
        if self._line:
            self._line.close()

    def _describe_count(self) -> str:
        if self._total is None and self._done == 1:
            return f"1 {self._description.removesuffix('s')}"
        count = self._done if self._total is None else f"{self._done} of {self._total}"
        return f"{count} {self._description}"

    def advance(self, more: str = "", *, steps: int = 1) -> None:
        """Count completed steps.

        Args:
            more: status text to show next to the count.
        """
        self._done += steps
        self.show(more)

    def show(self, more: str) -> None:
        """Show a status text next to the count, without counting a step."""
        self._bar.update(self._task, completed=self._done, more=more)
        if self._line:
            self._line.update(lambda: f"{self._describe_count()}  {more}")
        if self._prints_lines and self._clock() - self._printed_at >= LINE_EVERY:
            self._printed_at = self._clock()
            seconds = self._printed_at - self._began
            phrases = [self._describe_count(), *([more] if more else []), f"{seconds:.0f} s"]
            self._console.print(", ".join(phrases), highlight=False, markup=False)

    @contextlib.contextmanager
    def hidden_bar(self) -> Iterator[None]:
        """Hide the bar while other code writes to the terminal."""
        self._bar.stop()
        try:
            yield
        finally:
            self._bar.start()
