"""Keep apart what each run of a search logs, so that pytest can show only the run that is reported."""

import contextlib
from collections.abc import Callable, Iterator


class RunLog:
    """The log of the search in progress. Only the pytest plugin writes to it.

    Attributes:
        lines: those of the latest run, or None outside a search.
        show: receives those of the reported run.
    """

    def __init__(self) -> None:
        self.lines: list[str] | None = None
        self.show: Callable[[list[str]], object] = lambda lines: None

    def begin_run(self) -> list[str]:
        """Return the list that gets the lines from now on. Outside a search it stays empty."""
        if self.lines is None:
            return []
        self.lines = []
        return self.lines

    @contextlib.contextmanager
    def searching(self) -> Iterator[None]:
        """Hold all lines back. An exception shows those of its run: a ``Failure``'s own, or the latest."""
        self.lines = []
        try:
            yield
        except BaseException as error:
            self.show(getattr(error, "_run_log", self.lines or []))
            raise
        finally:
            self.lines = None


RUN_LOG = RunLog()
