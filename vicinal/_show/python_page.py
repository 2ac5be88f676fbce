"""The page for ``vicinal.run(..., page=True)``. A program serves one page, which shows its latest run."""

import asyncio
import atexit
import contextlib
import html
import importlib
import os
import sys
import threading
import traceback
from collections.abc import AsyncIterator, Callable
from typing import TYPE_CHECKING

from vicinal._base.notice import Notice
from vicinal._show.page.address import DEFAULT_PAGE_PORT, draw_token
from vicinal._show.page.html_export import save_page
from vicinal._show.page.page_process import PageProcess
from vicinal._show.python_progress import in_notebook
from vicinal.errors import UserError

if TYPE_CHECKING:
    from pathlib import Path

PAGE_FILE = "page.html"
_MAX_EMBEDDED_BYTES = 20 * 2**20  # arbitrary; a larger output makes a notebook slow to open and save
_FRAME_ATTRIBUTES = 'sandbox="allow-scripts allow-downloads" style="width: 100%; height: 800px; border: 0"'
_TEST_PACKAGES = frozenset({"_pytest", "unittest", "doctest"})


class _LatestServer:
    """The one server of this program. Runs may overlap, so each stops only the server that it started."""

    def __init__(self) -> None:
        self._process: PageProcess | None = None
        self._lock = threading.RLock()
        # All runs have one token and, if it stays free, one port. So an open tab can offer the next run.
        self._token = draw_token()
        self._port: int | None = None

    def start(self, run_dir: Path) -> PageProcess:
        """Serve a run in place of the previous one."""
        with self._lock:
            self.stop(self._process)
            try:
                process = PageProcess(run_dir, self._port or DEFAULT_PAGE_PORT, self._token)
            except UserError:  # the port is in use
                process = PageProcess(run_dir, 0, self._token)
            self._port = process.port
            self._process = process.__enter__()
            # Handlers run in reverse order, so this one precedes the deletion of a temporary run.
            atexit.register(self._stop_at_exit, waits=not _is_under_test())
            return process

    def stop(self, process: PageProcess | None, *, hands_over: bool = False) -> None:
        """Stop this server, unless that has been done. With ``hands_over``, open tabs first get the end."""
        with self._lock:
            if process is not None and process is self._process:
                self._process = None
                atexit.unregister(self._stop_at_exit)
                if hands_over:
                    process.hand_over_end()
                process.stop()

    def _stop_at_exit(self, *, waits: bool) -> None:
        assert self._process is not None
        if waits and _has_person_waiting():
            self._process.serve_until_interrupt()
        else:
            self._process.hand_over_end()
        self._process.stop()


_SERVER = _LatestServer()


@contextlib.asynccontextmanager
async def show_page(run_dir: Path, warn: Callable[[str], None], *, is_kept: bool) -> AsyncIterator[None]:
    """Serve the page of the run in the ``with`` block, and then save it in the run's directory.

    A run that fails or is interrupted gets its page too. ``is_kept`` says whether the directory outlasts the
    program.
    """
    # The agents may change the working folder.
    file = run_dir.absolute() / PAGE_FILE  # noqa: ASYNC240 - it reads no file
    server = _SERVER.start(file.parent)
    cell = _CellOutput(server.url) if in_notebook() else None
    if cell is None:
        sys.stderr.write(f"page: {server.url}\n")
    try:
        yield
    except Exception:
        await asyncio.to_thread(_save_if_started, file, warn)
        raise
    except asyncio.CancelledError:
        _SERVER.stop(server, hands_over=True)
        if is_kept or cell is not None:
            await asyncio.to_thread(_save_if_started, file, warn)
        raise
    else:
        await asyncio.to_thread(_save_if_started, file, warn)
    finally:
        if cell is not None or not file.exists():
            _SERVER.stop(server, hands_over=True)
        place = "in a temporary folder until the process ends; see result.save_page"
        if is_kept:
            place = f"saved as {run_dir / PAGE_FILE}"
        if cell is not None:
            cell.embed(file, f"page: {place}")
        elif file.exists():
            sys.stderr.write(f"page: {place}\n")


def _save_if_started(file: Path, warn: Callable[[str], None]) -> None:
    """Save the page of the run in the file's folder. A failure must not cost the run's result or error."""
    if not (file.parent / "meta.json").exists():
        return
    try:
        save_page(file.parent, file)
    except UserError as error:
        warn(Notice("unsaved-page", f"the page could not be saved: {error}"))


class _CellOutput:
    """The place below a notebook's cell that holds a link to the live page, and later the saved page."""

    def __init__(self, url: str) -> None:
        link = f'Live, on the kernel\'s machine: <a href="{url}" target="_blank">{url}</a>'
        display = importlib.import_module("IPython.display").display
        self._handle = display({"text/html": link, "text/plain": f"page: {url}"}, raw=True, display_id=True)

    def embed(self, file: Path, plain_text: str) -> None:
        """Replace the link by the saved page, which then needs neither the kernel nor the file."""
        if not file.exists():
            output = {"text/plain": "page: none was saved"}
        elif file.stat().st_size > _MAX_EMBEDDED_BYTES:
            output = {"text/plain": f"page: too large for a notebook; open {file}"}
        else:
            page = html.escape(file.read_text("utf-8").replace("\n<body>", '\n<body class="framed">', 1))
            frame = f'<iframe title="The run" {_FRAME_ATTRIBUTES} srcdoc="{page}"></iframe>'
            caption = f"<p><small>{html.escape(plain_text)}. Only a trusted notebook shows it.</small></p>"
            output = {"text/html": frame + caption, "text/plain": plain_text}
        self._handle.update(output, raw=True)


def _is_under_test() -> bool:
    """Return whether a test framework or CI runs this code. Many programs import one without using it."""
    if "CI" in os.environ or "PYTEST_CURRENT_TEST" in os.environ:
        return True
    # The run may have a thread of its own, so look at the callers in all threads.
    modules = (
        str(frame.f_globals.get("__name__"))
        for innermost in sys._current_frames().values()
        for frame, _ in traceback.walk_stack(innermost)
    )
    return any(module.partition(".")[0] in _TEST_PACKAGES for module in modules)


def _has_person_waiting() -> bool:
    """Return whether this program is ending in a terminal, and nobody there has asked it to end."""
    has_left_prompt = hasattr(sys, "ps1") or sys.flags.inspect
    if has_left_prompt or isinstance(getattr(sys, "last_value", None), KeyboardInterrupt):
        return False
    if not all(stream and not stream.closed and stream.isatty() for stream in (sys.stdin, sys.stderr)):
        return False
    try:
        return sys.platform == "win32" or os.tcgetpgrp(sys.stdin.fileno()) == os.getpgrp()
    except OSError, ValueError:  # it is not this program's terminal, so Ctrl-C would not arrive
        return False
