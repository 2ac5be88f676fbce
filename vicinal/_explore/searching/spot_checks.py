"""Watch some runs of a search for files, real clocks and unseeded randomness, and give notices.

The audit refuses such clocks, but sees only the first run and one that fails. Code that runs only after a
fault escapes it. A spot check refuses nothing, since a right program may add jitter to its retries.
"""

import contextlib
import functools
import io
import os
import sys
from collections.abc import Callable
from types import FrameType, ModuleType
from typing import TYPE_CHECKING, Any

from vicinal._base.notice import Notice
from vicinal._explore.scheduling.audit import EXEMPT_PACKAGES, describe_builtin_call
from vicinal._explore.scheduling.call_sites import is_called_through, locate_agent_code, read_argument
from vicinal._explore.scheduling.call_watch import WATCH, call_unwatched
from vicinal._explore.scheduling.running_thread import RAN_PROGRAM
from vicinal._explore.setup import notice_once

if TYPE_CHECKING:
    from vicinal._explore.scheduling.loop import VirtualLoop
    from vicinal._explore.setup import Setup

# Watching slows a step down. These arbitrary limits keep it to a small share of a search.
_FIRST_RUNS = 8  # and after these, the runs whose number is a power of two
_LONGEST_GAP = 64  # in runs

# The names of the built-in functions that deserve a closer look.
_CLOCK_NAMES = ("time", "monotonic", "perf_counter", "clock_gettime")
_UNSEEDED_NAMES = frozenset(
    {*_CLOCK_NAMES, *(f"{name}_ns" for name in _CLOCK_NAMES)}
    | {"now", "utcnow", "today", "random", "getrandbits", "urandom"}
)
_FILE_NAMES = frozenset({"write", "writelines", "close", "__exit__", "utime", "fsync", "execute", "commit"})
# These callbacks would see the query that asks a database for its file, and so make two runs differ.
_SQL_HOOK_NAMES = frozenset({"set_authorizer", "set_progress_handler", "set_trace_callback"})
_HAS_SQL_HOOK = "sql hook"


class SpotCheck:
    """The watch over one run.

    Args:
        is_first: whether the audit will repeat this run. Then only files are watched, because an agent
            that finds its file in later runs may never write it again.
    """

    def __init__(self, setup: Setup, *, is_first: bool) -> None:
        self._setup = setup
        self._names = _FILE_NAMES | _SQL_HOOK_NAMES
        if not is_first:
            self._names |= _UNSEEDED_NAMES

    @classmethod
    def for_run(cls, setup: Setup, number: int) -> SpotCheck | None:
        """Return the watch over a search's run with this number, from 1, or None if it gets none."""
        is_due = number <= _FIRST_RUNS or number.bit_count() == 1 or number % _LONGEST_GAP == 0
        if not is_due or RAN_PROGRAM in setup.noticed:  # a whole program has simulated clocks, and no store
            return None
        return cls(setup, is_first=number == 1)

    def __call__(self, loop: VirtualLoop, after_each: Callable[[], None] | None) -> None:
        """Call ``loop.run_ready``, which must happen inside ``report_calls``, and watch the agent in it."""
        previous = WATCH.watcher
        try:
            WATCH.watcher = self
            loop.run_ready(None if after_each is None else functools.partial(call_unwatched, after_each))
        finally:
            WATCH.watcher = previous

    def examine_python_call(self, frame: FrameType) -> None:
        """Do nothing, since only the audit looks at functions that are written in Python."""

    def examine_builtin_call(self, function: Any, caller: FrameType) -> None:
        """Give a notice if a call writes a file, or uses what the seed does not control."""
        if function.__name__ not in self._names:
            return
        if function.__name__ in _SQL_HOOK_NAMES:
            self._setup.noticed.add(_HAS_SQL_HOOK)
        elif function.__name__ in _FILE_NAMES:
            if _writes_file(function, may_query=_HAS_SQL_HOOK not in self._setup.noticed):
                if not is_called_through(EXEMPT_PACKAGES):
                    self._note_file(function.__self__, caller)
                self._notice(
                    "files",
                    "writes a file",
                    "Files outlast a run, so an agent that reads them sees earlier runs, which can hide a "
                    "bug. Keep what must survive a crash in node.store",
                )
        elif use := describe_builtin_call(function):
            self._notice(
                use.description,
                f"uses {use.description} in some runs",
                "The simulation does not control that, so a deadline may never come, or a failure not "
                "replay. Use node.time() and node.random",
            )

    def _note_file(self, owner: Any, frame: FrameType) -> None:
        if isinstance(owner, io.IOBase):
            self._setup.files.add(getattr(owner, "name", None), getattr(owner, "mode", "w"))
        elif frame.f_code.co_qualname == "Path.touch":
            self._setup.files.add(read_argument(frame, "self"))

    def _notice(self, subject: str, action: str, advice: str) -> None:
        if subject in self._setup.noticed or RAN_PROGRAM in self._setup.noticed:
            return
        if not is_called_through(EXEMPT_PACKAGES):
            text = f"an agent {action}{locate_agent_code()}. {advice}"
            notice_once(self._setup, subject, Notice("unsimulated", text))


def _writes_file(function: Any, *, may_query: bool) -> bool:
    """Return whether a built-in function acts on a writable file or database on the disk."""
    owner = function.__self__
    if isinstance(owner, ModuleType):
        return function in (os.utime, os.fsync)  # `Path.touch` calls the first
    if isinstance(owner, io.TextIOWrapper | io.BufferedWriter | io.BufferedRandom | io.FileIO):
        if owner.closed or not owner.writable() or owner in (sys.stdout, sys.stderr):
            return False
        name = getattr(owner, "name", None)
        return isinstance(name, str | bytes | os.PathLike) and os.path.isfile(name)
    if may_query and (sqlite := sys.modules.get("sqlite3")) and isinstance(owner, sqlite.Connection):
        with contextlib.suppress(sqlite.Error):  # it is closed, which the agent's own call will report
            return any(file for _, _, file in sqlite.Cursor(owner).execute("PRAGMA database_list"))
    return type(owner).__module__ in ("_dbm", "_gdbm")  # behind `shelve`
