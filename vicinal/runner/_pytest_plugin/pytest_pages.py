"""``pytest --vicinal-pages DIR``, which saves the page of each ``Failure`` that fails a test."""

import functools
import re
import zlib
from collections.abc import Generator, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from vicinal._explore.search_defaults import SEARCH_DEFAULTS

if TYPE_CHECKING:
    from vicinal._explore.errors import Failure

_NAME_CHARS = 100
# The attribute of a report that lists its pages. Reports keep it on their way from xdist's workers.
_PAGES = "vicinal_pages"


def add_pages_option(group: pytest.OptionGroup) -> None:
    """Add the option to pytest's command line."""
    group.addoption(
        "--vicinal-pages",
        type=Path,
        metavar="DIR",
        help="save a page in which to step through each failure of explore, search or Simulation",
    )


def apply_pages_option(config: pytest.Config) -> None:
    """Save pages until the session ends, and trace the runs that could not be repeated for that."""
    if (folder := config.getoption("vicinal_pages", None)) is not None:
        config.add_cleanup(
            functools.partial(setattr, SEARCH_DEFAULTS, "is_traced", SEARCH_DEFAULTS.is_traced)
        )
        SEARCH_DEFAULTS.is_traced = True
        config.pluginmanager.register(_FailurePages(config.invocation_params.dir / folder.expanduser()))


class _FailurePages:
    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._lines: list[str] = []

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)  # the outermost, so that it sees an xfail as one
    def pytest_runtest_makereport(
        self, item: pytest.Item, call: pytest.CallInfo[None]
    ) -> Generator[None, Any]:
        report = (yield).get_result()
        if not report.failed or call.excinfo is None:
            return
        lines = []
        name = re.sub(r"[^\w.-]+", "-", item.name, flags=re.ASCII)[:_NAME_CHARS].strip("-")
        for number, failure in enumerate(_find_failures(call.excinfo.value, set())):
            # Tests in different files share names, and parameters may differ only in what a name drops.
            checksum = zlib.crc32(f"{item.nodeid!r} {call.when} {number}".encode())
            lines.append(self._save(failure, item.name, self._folder / f"{name}-{checksum:08x}.html"))
        setattr(report, _PAGES, lines)

    def _save(self, failure: Failure, test: str, file: Path) -> str:
        """Save a page while the test's fixtures are still in place. Return its path, or why there is none."""
        from vicinal._explore.trace_page import write_failure_page

        try:
            self._folder.mkdir(parents=True, exist_ok=True)
            write_failure_page(failure, file, test)
        # The user's code runs again, and may raise anything.
        except (Exception, pytest.fail.Exception) as error:
            return f"no page: {error}"
        return str(file)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._lines += [f"{report.nodeid}: {line}" for line in getattr(report, _PAGES, ())]

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        if self._lines:
            terminalreporter.section("vicinal: pages, which hold the agents' messages and states")
            for line in self._lines:
                terminalreporter.line(line)


def _find_failures(error: BaseException | None, seen: set[int]) -> Iterator[Failure]:
    """Yield the failures in an exception, its group or its causes."""
    from vicinal._explore.errors import Failure

    if error is None or id(error) in seen:
        return
    seen.add(id(error))
    if isinstance(error, Failure):
        yield error
    elif isinstance(error, BaseExceptionGroup):
        for member in error.exceptions:
            yield from _find_failures(member, seen)
    else:
        yield from _find_failures(error.__cause__ or error.__context__, seen)
