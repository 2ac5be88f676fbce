"""Find the calls that make an agent depend on more than its seed, without patching any module."""

import asyncio
import datetime
import inspect
import os
import random
import socket
import time
from collections.abc import Callable
from types import FrameType, ModuleType
from typing import TYPE_CHECKING, Any, NamedTuple

from vicinal._explore.scheduling.call_sites import (
    is_called_through,
    list_calling_functions,
    list_calling_modules,
    read_argument,
)
from vicinal._explore.scheduling.call_watch import WATCH
from vicinal._explore.scheduling.loop import OutsideKind, OutsideSimulation
from vicinal._explore.scheduling.running_thread import RUNNING
from vicinal.node._async import condition_checker

if TYPE_CHECKING:
    from vicinal._explore.scheduling.loop import VirtualLoop


class OutsideUse(NamedTuple):
    """Something that the seed does not control."""

    description: str
    kind: OutsideKind = "other"


_CLOCKS = ("time", "monotonic", "perf_counter", "process_time", "thread_time", "clock_gettime")
_THREAD = OutsideUse("a thread", "thread")
_SUBPROCESS = OutsideUse("a subprocess", "system")
# The keys name the modules that implement the functions in C.
_FUNCTIONS = {
    **{
        (time.__name__, x): OutsideUse(f"time.{x}", "clock")
        for clock in _CLOCKS
        for x in (clock, f"{clock}_ns")
    },
    (time.__name__, "sleep"): OutsideUse("time.sleep", "sleep"),
    (os.name, "urandom"): OutsideUse("os.urandom"),
    (os.name, "getrandom"): OutsideUse("os.getrandom"),
    ("_thread", "start_new_thread"): _THREAD,
    ("_thread", "start_joinable_thread"): _THREAD,
    ("_posixsubprocess", "fork_exec"): _SUBPROCESS,
    (os.name, "posix_spawn"): _SUBPROCESS,
    (os.name, "system"): _SUBPROCESS,
}
# These parts of Python read a clock or open a socket before they do what their caller wants. The keys are
# the beginnings of their functions' names, and the first that matches counts.
_PURPOSES = {
    "concurrent.futures.thread.": OutsideUse("a thread pool", "thread"),
    "asyncio.events.new_event_loop": OutsideUse("a new event loop", "event-loop"),
    "asyncio.selector_events.BaseSelectorEventLoop.__init__": OutsideUse("a new event loop", "event-loop"),
    "queue.Queue.": OutsideUse("a queue that waits for a thread", "thread"),
    "threading.Condition.wait_for": OutsideUse("a wait for a thread", "thread"),
    "threading.Semaphore.acquire": OutsideUse("a wait for a thread", "thread"),
}
_SOCKET = socket.socket  # a test may put a mock in its place
_SEED_CODE = random.Random.seed.__code__
_GLOBAL_GENERATOR = random.seed.__self__  # type: ignore[attr-defined]
# Log records carry the wall time, and a module may read it while it is imported. Neither affects the agent.
# `tempfile` seeds its names once in a process, so only the first run that asks for one would be refused.
EXEMPT_PACKAGES = ("logging", "importlib", "_frozen_importlib", "tempfile")
_DATES = (".now", ".utcnow", ".today", "time.time", "time.time_ns")  # simulated in a program
_CONDITIONS = condition_checker.__name__


def run_audited(loop: VirtualLoop, after_each: Callable[[], None] | None) -> None:
    """Call ``loop.run_ready``, which must happen inside ``report_calls``.

    The first call that the seed does not control sets ``loop.error``.
    """
    previous = WATCH.watcher
    try:
        loop.is_audited = True
        WATCH.watcher = _StepAudit(loop)
        loop.run_ready(after_each)
    finally:
        WATCH.watcher = previous
        loop.is_audited = False


class _StepAudit:
    """The watcher of one step."""

    def __init__(self, loop: VirtualLoop) -> None:
        self._loop = loop

    def examine_builtin_call(self, function: Any, caller: FrameType) -> None:
        if use := describe_builtin_call(function):
            self._refuse(use)

    def examine_python_call(self, frame: FrameType) -> None:
        if use := _describe_python_call(frame):
            self._refuse(use)

    def _refuse(self, use: OutsideUse) -> None:
        if self._loop.error is None and not _is_exempt(use, self._loop):
            self._loop.error = OutsideSimulation(*_find_purpose(use))


def _find_purpose(use: OutsideUse) -> OutsideUse:
    """Return what the agent knows that it does, which may be only the reason for the refused call."""
    if RUNNING.thread is not None:  # a program may do all of those
        return use
    functions = list_calling_functions()
    for name, purpose in _PURPOSES.items():
        if any(function.startswith(name) for function in functions):
            return purpose
    return use


def _is_exempt(use: OutsideUse, loop: VirtualLoop) -> bool:
    """Return whether the caller may make this call. Under ``intercept``, conditions keep the real sockets."""
    if use.kind == "socket" and hasattr(loop, "sockets") and _CONDITIONS in list_calling_modules():
        return True
    if RUNNING.thread is not None and use.description.endswith(_DATES):
        return True
    return is_called_through(EXEMPT_PACKAGES)


def describe_builtin_call(function: Any) -> OutsideUse | None:
    """Name what a built-in function uses that the seed does not control, or return None."""
    owner = getattr(function, "__self__", None)
    if type(owner) is ModuleType:
        return _FUNCTIONS.get((owner.__name__, function.__name__))
    if owner is _GLOBAL_GENERATOR:
        return OutsideUse("the global generator of `random`")
    if isinstance(owner, type) and issubclass(owner, datetime.date):
        name = function.__name__
        return OutsideUse(f"{owner.__name__}.{name}", "date") if name in ("now", "utcnow", "today") else None
    return OutsideUse("a socket", "socket") if isinstance(owner, _SOCKET) else None


def _describe_python_call(frame: FrameType) -> OutsideUse | None:
    if frame.f_code is _SEED_CODE and read_argument(frame, "a") is None:
        return OutsideUse("a random generator without a seed")
    if frame.f_code is asyncio.as_completed.__code__:
        awaited = read_argument(frame, "fs")
        if isinstance(awaited, list | tuple | set) and sum(map(inspect.iscoroutine, awaited)) > 1:
            text = "asyncio.as_completed on coroutines, which start in arbitrary order unless they are tasks"
            return OutsideUse(text, "task-order")
    return None
