"""How much of a long piece of work is done: a bar in the terminal, or a line now and then where there is
none."""

from __future__ import annotations

import contextlib
import time
from typing import TYPE_CHECKING, Self

from rich.progress import (
    BarColumn,
    MofNCompleteColumn,
    Progress,
    SpinnerColumn,
    TextColumn,
    TimeElapsedColumn,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from types import TracebackType

    from rich.console import Console

# Without a terminal, seconds from one line to the next.
LINE_EVERY = 10.0


class ProgressCounter:
    """A context manager.

    Args:
        console: where to; give one on stderr, so that stdout holds results only.
        what: is being done.
        total: how many pieces there are; None: nobody knows, and only the time is shown.
        quiet: whether to say nothing.
        clock: seconds, monotonic; for tests.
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
        self._console, self._what, self._total, self._clock = console, what, total, clock
        self._done, self._more = 0, ""
        self._lines = not quiet and not console.is_terminal
        self._began = self._said = clock()
        counted = (BarColumn(), MofNCompleteColumn()) if total is not None else (SpinnerColumn(),)
        self._bar = Progress(
            TextColumn("{task.description}", markup=False),
            *counted,
            TextColumn("{task.fields[more]}", markup=False),
            TimeElapsedColumn(),
            console=console,
            transient=True,
            redirect_stdout=False,  # results go where the user sends them
            disable=quiet or not console.is_terminal,
        )
        self._task = self._bar.add_task(what, total=total, more="")

    def __enter__(self) -> Self:
        self._bar.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._bar.stop()

    def advance(self, more: str = "") -> None:
        """One piece is done.

        Args:
            more: what else there is to say of all so far.
        """
        self._done, self._more = self._done + 1, more
        self._bar.update(self._task, advance=1, more=more)
        if self._lines and self._clock() - self._said >= LINE_EVERY:
            self._said = self._clock()
            seconds = self._said - self._began
            said = [
                f"{self._done} of {self._total} {self._what}",
                *([more] if more else []),
                f"{seconds:.0f} s",
            ]
            self._console.print(", ".join(said), highlight=False, markup=False)

    @contextlib.contextmanager
    def aside(self) -> Iterator[None]:
        """While somebody writes to the same terminal."""
        self._bar.stop()
        try:
            yield
        finally:
            self._bar.start()
