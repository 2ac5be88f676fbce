"""The end of a process that hosts agents.

A host that a runner has started never tears Python down, which would take 0.1 s and delete what objects own.
If it has run the user's code, it first waits for its threads, runs its exit handlers and completes its files.
A host without a runner ends as any Python program does.
"""

import atexit
import contextlib
import os
import signal
import sys
import threading
import traceback
from collections.abc import Callable
from types import FrameType
from typing import NoReturn

from vicinal._base.system import children
from vicinal.node._process.import_cleanup import leave_cleanup_to_caller
from vicinal.node._process.last_words import print_line_by_line, report_crashes
from vicinal.node._process.unclosed_files import complete_files, skip_frozen_objects
from vicinal.node._user_code.global_generators import separate_draws_of_imports
from vicinal.node._user_code.source_files import format_location, is_user_file, is_vicinal_file

# The runner sends this signal to a host that is stuck. A process without a handler ignores it. Windows lacks
# it.
STALL_SIGNAL: int | None = getattr(signal, "SIGURG", None)
# A host's own handlers of SIGTERM come from these. A child inherits any other, as in a plain program.
_OWN_HANDLER_PACKAGES = ("vicinal", "asyncio", "uvloop")

_has_user_code = False
_was_interrupted = False


class _Interrupted(SystemExit):
    """The runner no longer waits for this host. The argument is the place that has been printed, if any."""


def prepare_process(crash_file: str | None = None) -> None:
    """Prepare any process in which agents run for their prints, crashes, draws and child processes."""
    separate_draws_of_imports()
    print_line_by_line()
    report_crashes(crash_file)
    if hasattr(os, "register_at_fork"):
        # A child that is terminated at once must not get the signal before it has its own handler.
        os.register_at_fork(
            before=lambda: signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM}),
            after_in_parent=lambda: signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTERM}),
            after_in_child=_detach_child,
        )


def _detach_child() -> None:
    # Otherwise the child would survive its SIGTERM, and the agent would take that for its own.
    signal.set_wakeup_fd(-1)
    handler = signal.getsignal(signal.SIGTERM)
    if str(getattr(handler, "__module__", "")).partition(".")[0] in _OWN_HANDLER_PACKAGES:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTERM})
    report_crashes()


def expect_user_code(crash_file: str | None, warn: Callable[[str], None]) -> None:
    """Prepare a runner's host for the user's code, so that ``run_and_exit`` ends it in good order."""
    global _has_user_code
    _has_user_code = True
    prepare_process(crash_file)
    skip_frozen_objects()
    leave_cleanup_to_caller(warn)


def interrupt_on_signal() -> None:
    """Let ``STALL_SIGNAL`` name and interrupt whatever keeps this host from ending."""
    if STALL_SIGNAL is not None:
        signal.signal(STALL_SIGNAL, _interrupt)


def postpone_sigterm(seconds: float) -> None:
    """Let a process that is already ending go on after SIGTERM, and interrupt it only if it takes so long.

    An agent's failure ends the run, and with it comes the signal, just while the agent completes its files.
    """
    signal.signal(signal.SIGALRM, _interrupt)
    signal.signal(signal.SIGTERM, lambda number, frame: signal.setitimer(signal.ITIMER_REAL, seconds, 1.0))


def run_and_exit(run: Callable[[], int]) -> NoReturn:
    """Call a function that returns an exit code, and end the process."""
    code = children.FAILURE_EXIT_CODE
    try:
        code = children.FAILURE_EXIT_CODE if run() else 0
    except _Interrupted:
        pass  # the runner has given a notice
    except BaseException:
        traceback.print_exc()
    finally:
        try:
            if _has_user_code:
                _finish_user_code()
            flush_standard_streams()
            if _has_user_code and os.name == "posix":
                import ctypes

                ctypes.PyDLL(None).exit(code)  # C's own exit completes the files of HDF5 and of stdio
        finally:
            os._exit(code)


def flush_standard_streams() -> None:
    """Flush standard output and standard error, unless they are closed."""
    for stream in filter(None, (sys.stdout, sys.stderr)):
        with contextlib.suppress(OSError, ValueError):
            stream.flush()


def _finish_user_code() -> None:
    report_crashes()  # the runner no longer reads the file
    interrupt_on_signal()
    print_unraisable = sys.unraisablehook

    def print_unless_named(ignored: sys.UnraisableHookArgs) -> None:
        if not (isinstance(ignored.exc_value, _Interrupted) and ignored.exc_value.args[0]):
            print_unraisable(ignored)

    sys.unraisablehook = print_unless_named
    with contextlib.suppress(_Interrupted):
        if not _was_interrupted:
            _cancel_timers()
            join_threads()
    with contextlib.suppress(_Interrupted):
        atexit._run_exitfuncs()  # after an interrupt, this goes on to the next handler
        if STALL_SIGNAL is not None:
            signal.signal(STALL_SIGNAL, signal.SIG_IGN)
    complete_files()


def _cancel_timers() -> None:
    for thread in threading.enumerate():
        if isinstance(thread, threading.Timer):
            thread.cancel()  # it has written nothing yet, and may be a watchdog


def join_threads() -> None:
    """End the executors, and wait for all threads that are no daemons."""
    threading._shutdown()  # type: ignore[attr-defined]


def _interrupt(number: int, frame: FrameType | None) -> None:
    global _was_interrupted
    _was_interrupted = True
    if place := _locate_work(frame):
        os.write(2, f"vicinal: interrupted {place}\n".encode(errors="backslashreplace"))
    raise _Interrupted(place)


def _locate_work(main: FrameType | None) -> str:
    """Return the user's innermost line in the main thread or in one that it waits for, or a library's."""
    innermost = sys._current_frames()
    awaited = [t.ident for t in threading.enumerate() if not t.daemon and t is not threading.main_thread()]
    tops = filter(None, [main, *(innermost.get(ident or 0) for ident in awaited)])
    lines = [(frame.f_code, line) for top in tops for frame, line in traceback.walk_stack(top)]
    users = [(code, line) for code, line in lines if is_user_file(code.co_filename)]
    for code, line in users or lines[:1]:
        if not is_vicinal_file(code.co_filename):
            return code.co_name + format_location(code.co_filename, line or code.co_firstlineno)
    return ""
