"""Pass on what belongs to the caller's thread when its work moves to another thread."""

import contextlib
import contextvars
import sys
import threading
from collections.abc import Callable, Iterator
from typing import Any

from vicinal._caller.threads.stacks import list_unfinished_imports
from vicinal.node.protocol._exceptions.user_traceback import find_debugger_quit
from vicinal.node.protocol.imports import BLOCKED_IMPORTS


def bind_to_caller[T](work: Callable[[], T]) -> Callable[[], T]:
    """Return a function for another thread, which calls ``work`` with this thread's context variables, and
    under its pdb and cProfile.

    Other tools are left alone. Those that follow threads, such as coverage.py, do so by themselves.
    """
    context = contextvars.copy_context()
    context.run(BLOCKED_IMPORTS.set, list_waiting_imports())
    tracer = _find_debugger_tracer()
    monitor = _find_debugger_monitor()
    profiler = _find_thread_profiler()

    def call() -> T:
        with _trace_with(tracer), _monitor_with(monitor), _profile_with(profiler):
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
    if sys.version_info >= (3, 12) and sys.monitoring.get_tool(sys.monitoring.PROFILER_ID) is not None:
        return True
    return any(find() for find in (_find_debugger_tracer, _find_debugger_monitor, _find_thread_profiler))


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


def _find_thread_profiler() -> Any:
    """Return the cProfile object of Python 3.11 that follows this thread. Later versions follow them all."""
    # Under `python -m cProfile`, only the private base class of `Profile` is in `sys.modules`.
    profiler, module = sys.getprofile(), sys.modules.get("_lsprof")
    return profiler if module and isinstance(profiler, module.Profiler) else None


@contextlib.contextmanager
def _profile_with(profiler: Any) -> Iterator[None]:
    if profiler is None:
        yield
        return
    profiler.enable()
    try:
        yield
    finally:
        sys.setprofile(None)  # `disable` would also end the calls that the caller's thread has begun


class _FollowedThreads(set[threading.Thread]):
    """A stand-in for the one thread that pdb follows. It is equal to each of its threads."""

    def __eq__(self, other: object) -> bool:
        return other in self

    def __ne__(self, other: object) -> bool:
        return other not in self


def _find_debugger_monitor() -> Any:
    """Return the object through which pdb follows this thread from Python 3.14 on, or None.

    It ignores all threads but the one in its private attribute ``_tracing_thread``. If the object or that
    name changes, breakpoints that were set at pdb's prompt miss the agents, and nothing else happens.
    """
    if sys.version_info >= (3, 14):
        tool, event = sys.monitoring.DEBUGGER_ID, sys.monitoring.events.PY_UNWIND
        if sys.monitoring.get_tool(tool) == "bdbtracer":
            # The only way to read a callback is to replace it.
            callback = sys.monitoring.register_callback(tool, event, None)
            sys.monitoring.register_callback(tool, event, callback)
            monitor = getattr(getattr(callback, "__wrapped__", None), "__self__", None)
            if getattr(monitor, "_tracing_thread", None) == threading.current_thread():
                return monitor
    return None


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
