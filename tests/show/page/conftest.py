"""Fixtures for page tests: a recorded run, a page server and a headless browser."""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from typing import TYPE_CHECKING, Any

import pytest

from vicinal import run

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

# Timeout in seconds, long enough that only a hang reaches it, even on a loaded machine.
WAIT = 120.0
CHROMIUM = shutil.which("chromium") or shutil.which("chromium-browser")
FLAGS = (
    "--no-sandbox",
    "--disable-gpu",
    "--disable-dev-shm-usage",  # /dev/shm may be small in a container
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
)


@pytest.fixture(scope="session")
def recorded(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory of a finished run of nine agents."""
    out = tmp_path_factory.mktemp("page") / "star"
    run("star-9", lockstep=True, out=out, plot=False)
    return out


@pytest.fixture
def served() -> Iterator[Callable[..., str]]:
    """Yield a function that starts ``vicinal page`` with the given arguments and returns its URL.

    Its attribute ``processes`` lists the servers.
    """
    pytest.importorskip("uvicorn")
    processes: list[subprocess.Popen[str]] = []

    def serve(*arguments: object) -> str:
        command = [
            sys.executable,
            "-P",
            "-m",
            "vicinal",
            "page",
            "--port",
            "0",
            *map(str, arguments),
        ]
        # Python's option -P removes the working directory from the import path, so pass this process's
        # ``sys.path`` explicitly.
        environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
        process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment)
        processes.append(process)
        assert process.stdout is not None
        line = process.stdout.readline()
        found = re.match(r"page: (http://127\.0\.0\.1:\d+/\?token=\w+)", line)
        assert found, line
        return found[1]

    serve.processes = processes
    yield serve
    for process in processes:
        process.send_signal(signal.SIGTERM)
        try:
            assert process.wait(WAIT) == 0
        finally:
            process.kill()
            assert process.stdout is not None
            process.stdout.close()


def locate(url: str, path: str) -> str:
    """Return the address of a path on the server that has printed this address, with its token."""
    return url.replace("/?", f"/{path}?")


class WatchedPage:
    """A browser page that collects its console errors, warnings and requested URLs."""

    def __init__(self, page: Any) -> None:
        self.page = page
        self.complaints: list[str] = []
        page.on(
            "console", lambda m: self.complaints.append(m.text) if m.type in ("error", "warning") else None
        )
        page.on("pageerror", lambda error: self.complaints.append(str(error)))
        page.on("requestfailed", lambda request: self._failed(request))
        self.asked: set[str] = set()
        page.on("request", lambda request: self.asked.add(request.url))

    def _failed(self, request: Any) -> None:
        if "/events?" not in request.url:  # closing the page always aborts the event stream
            self.complaints.append(f"{request.url}: {request.failure}")

    def open(self, url: str) -> None:
        """Open the page and wait until it has drawn."""
        self.page.goto(url)
        self.page.wait_for_selector("body[data-ready]")

    def number(self, name: str) -> int:
        """Return a counter that the page exposes as a data attribute: ``frame``, ``round`` or ``updates``."""
        return int(self.page.get_attribute("body", f"data-{name}") or 0)

    def until(self, condition: str) -> None:
        """Wait until a JavaScript expression is true in the page."""
        # Poll by hand: `wait_for_function` uses eval, which the page's content security policy forbids.
        deadline = time.monotonic() + WAIT
        while not self.page.evaluate(condition):
            assert time.monotonic() < deadline, f"never came true: {condition}"
            self.page.wait_for_timeout(30)


@pytest.fixture
def eyes(tmp_path: Path) -> Iterator[WatchedPage]:
    """Yield a page in a headless Chromium, or skip the test if Chromium is not installed."""
    if CHROMIUM is None:
        pytest.skip("no chromium on this machine (Debian: apt-get install chromium)")
    playwright = pytest.importorskip("playwright.sync_api")
    with contextlib.ExitStack() as stack:
        context = stack.enter_context(playwright.sync_playwright()).chromium.launch_persistent_context(
            tmp_path / "profile",
            executable_path=CHROMIUM,
            headless=True,
            args=list(FLAGS),
            timeout=1e3 * WAIT,
        )
        context.set_default_timeout(1e3 * WAIT)
        stack.callback(context.close)
        yield WatchedPage(context.pages[0])
