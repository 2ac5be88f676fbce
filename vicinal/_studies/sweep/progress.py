"""Show a sweep's progress in a terminal once it has run for a while."""

import contextlib
import sys
import threading
import time
from collections.abc import Callable, Iterator

from vicinal._base.system.terminal import announce_progress
from vicinal._show.python_progress import show_finished_runs

QUIET_SECONDS = 5.0  # arbitrary


@contextlib.contextmanager
def show_sweep_progress(
    total: int, *, progress: bool | None, began: float, what: str = "runs"
) -> Iterator[Callable[[str], None]]:
    """Do as ``show_finished_runs``. If ``progress`` is None, a terminal shows it ``QUIET_SECONDS`` after the
    time ``began`` of ``time.monotonic``.
    """
    if progress is not None or not _is_terminal():
        with show_finished_runs(total, progress=progress if what == "runs" else False) as advance:
            yield advance
        return
    from rich.console import Console

    from vicinal._show.progress_counter import ProgressCounter

    counter = ProgressCounter(Console(stderr=True, emoji=False), what, total)
    with announce_progress(), contextlib.ExitStack() as stack:
        # One run may take long, so the display cannot wait for the next count.
        timer = threading.Timer(began + QUIET_SECONDS - time.monotonic(), stack.enter_context, (counter,))
        timer.daemon = True
        timer.start()
        try:
            yield counter.advance
        finally:
            timer.cancel()
            timer.join()


def _is_terminal() -> bool:
    return sys.stderr is not None and sys.stderr.isatty()
