"""Pass on what belongs to the caller's thread when its work moves to another thread."""

import contextlib
import contextvars
import sys
import threading
from collections.abc import Callable, Iterator
from typing import Any

from vicinal._caller.threads.stacks import list_unfinished_imports
from vicinal.node._user_code.imports import BLOCKED_IMPORTS
from vicinal.node.protocol._exceptions.user_traceback import find_debugger_quit


def bind_to_caller[T](work: Callable[[], T]) -> Callable[[], T]:
    """Return a function for another thread, which calls ``work`` with this thread's context variables, and
    under its pdb.

    Other tools are left alone. cProfile and coverage.py follow threads by themselves.
    """
    context = contextvars.copy_context()
    context.run(BLOCKED_IMPORTS.set, list_waiting_imports())
    tracer = _find_debugger_tracer()
    monitor = _find_debugger_monitor()

    def call() -> T:
        with _trace_with(tracer), _monitor_with(monitor):
            try:
                return context.run(work)
            except Exception as error:
                # pdb's `quit` raises inside an agent. That is no failure of the run, so let pdb have it back.
                if (tracer or monitor) and (request := find_debugger_quit(error)) is not None:
                    raise request from None
                raise

    return call


def list_waiting_imports() -> frozenset[str]:
    """Return the modules whose import cannot end before the current call does."""
    return BLOCKED_IMPORTS.get() | list_unfinished_imports()


def is_debugged_or_profiled() -> bool:
    """Return whether pdb or cProfile follows this thread."""
    if sys.monitoring.get_tool(sys.monitoring.PROFILER_ID) is not None:
        return True
    return bool(_find_debugger_tracer() or _find_debugger_monitor())


def _find_debugger_tracer() -> Any:
    """Return this thread's trace function if it belongs to pdb or a debugger derived from it, else None."""
    tracer, bdb = sys.gettrace(), sys.modules.get("bdb")
    return tracer if bdb and isinstance(getattr(tracer, "__self__", None), bdb.Bdb) else None


@contextlib.contextmanager
def _trace_with(tracer: Any) -> Iterator[None]:
    if tracer is None or sys.gettrace() is not None:
        yield
        return
    sys.settrace(tracer)
    try:
        yield
    finally:
        sys.settrace(None)


class _FollowedThreads(set[threading.Thread]):
    """A stand-in for the one thread that pdb follows. It is equal to each of its threads."""

    def __eq__(self, other: object) -> bool:
        return other in self

    def __ne__(self, other: object) -> bool:
        return other not in self


def _find_debugger_monitor() -> Any:
    """Return the object through which pdb follows this thread, or None.

    It ignores all threads but the one in its private attribute ``_tracing_thread``. If the object or that
    name changes, breakpoints that were set at pdb's prompt miss the agents, and nothing else happens.
    """
    tool, event = sys.monitoring.DEBUGGER_ID, sys.monitoring.events.PY_UNWIND
    if sys.monitoring.get_tool(tool) != "bdbtracer":
        return None
    # The only way to read a callback is to replace it.
    callback = sys.monitoring.register_callback(tool, event, None)
    sys.monitoring.register_callback(tool, event, callback)
    monitor = getattr(getattr(callback, "__wrapped__", None), "__self__", None)
    return monitor if getattr(monitor, "_tracing_thread", None) == threading.current_thread() else None


@contextlib.contextmanager
def _monitor_with(monitor: Any) -> Iterator[None]:
    followed = None if monitor is None else monitor._tracing_thread
    if followed is None:
        yield
        return
    if not isinstance(followed, _FollowedThreads):
        followed = monitor._tracing_thread = _FollowedThreads([followed])
    followed.add(threading.current_thread())
    try:
        yield
    finally:
        followed.discard(threading.current_thread())
