"""The parts of ``run_program`` that rely on private names of CPython.

A new Python may change those names, so they are kept in one file. ``make test-pythons`` tests them.
"""

import _thread
import _threading_local
import asyncio
import concurrent.futures.thread
import gc
import itertools
import logging
import logging.config
import platform
import queue
import select
import selectors
import threading
import weakref
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

from vicinal._explore.interception.sockets import SimulatedSocket
from vicinal._explore.programs.threads import Lock
from vicinal._explore.scheduling.running_thread import RUNNING

if TYPE_CHECKING:
    from vicinal._explore.programs.threads import ProgramThread

Variable = tuple[object, str, object]  # an owner, the name of its attribute, and a value
_POOL: Any = concurrent.futures.thread
_REAL_LOCAL = _thread._local
_close_socket = SimulatedSocket.close
_real_shutdown = logging.shutdown
_real_handle_loggers = vars(logging.config)["_handle_existing_loggers"]
_real_monotonic = vars(threading)["_time"]
# The modules of the standard library whose globals are searched for functions and objects to replace
STANDARD_MODULES = frozenset(
    {"threading", "_threading_local", "concurrent.futures.thread", "queue", "selectors", "select", "socket"}
    | {"asyncio", "atexit", "builtins", "os", "signal", "uuid", "_posixsubprocess", "fcntl"}
)
# C class -> its Python version. The C classes would not notice that threads and locks are simulated.
PYTHON_CLASSES = {_REAL_LOCAL: _threading_local.local, queue.SimpleQueue: vars(queue)["_PySimpleQueue"]}

setattr(Lock, "_at_fork_reinit", Lock.__init__)  # noqa: B010


class _SeededFuture(concurrent.futures.Future[object]):
    """A future of a thread pool, with a hash that follows from the seed.

    ``as_completed`` and ``wait`` keep futures in sets, whose order would otherwise depend on memory
    addresses.
    """

    def __init__(self) -> None:
        super().__init__()
        self._hash = id(self) if RUNNING.thread is None else RUNNING.thread.loop.draw_hash()

    def __hash__(self) -> int:
        return self._hash


def list_replacements(replace: Callable[[object], object]) -> Iterator[Variable]:
    """Yield the patches that make the standard library use simulated locks, time and sockets.

    Args:
        replace: returns the replacement for a real function.
    """
    yield threading, "_CRLock", None  # `RLock` then builds on `Lock`
    yield threading, "_time", _read_monotonic
    yield queue, "time", _read_monotonic
    for name in ("start_new_thread", "allocate_lock", "interrupt_main"):
        yield _thread, name, replace(getattr(_thread, name))
    yield logging, "shutdown", _shut_down_logging
    yield logging.config, "_handle_existing_loggers", _handle_existing_loggers
    yield SimulatedSocket, "close", _close_after_files
    yield SimulatedSocket, "_decref_socketios", _forget_file
    if hasattr(select, "poll"):  # not on Windows, whose selector keeps no function
        yield selectors.SelectSelector, "_select", select.select
        yield selectors.PollSelector, "_selector_cls", select.poll


def list_process_variables(loop_policy: object) -> Iterator[Variable]:
    """Yield the standard library's variables that each program has for itself, with their initial values."""
    yield threading, "_counter", itertools.count(1).__next__  # names the threads
    yield asyncio.events, "_event_loop_policy", loop_policy
    yield _POOL, "_threads_queues", weakref.WeakKeyDictionary()
    yield _POOL, "_shutdown", False
    yield _POOL._base, "Future", _SeededFuture
    yield logging.getLogger("vicinal"), "_cache", {}
    yield logging, "_handlerList", []  # `dictConfig` closes all of these
    yield logging, "_handlers", weakref.WeakValueDictionary()
    # A program cannot run subprocesses, so it would cache incomplete answers.
    yield platform, "_uname_cache", None
    yield platform, "_platform_cache", {}


def _read_monotonic() -> float:
    return _real_monotonic() if RUNNING.thread is None else RUNNING.thread.loop.time()


def _shut_down_logging(handlerList: Any = None) -> None:
    """Replace ``logging.shutdown``, whose default argument is the test's list of handlers."""
    _real_shutdown(vars(logging)["_handlerList"] if handlerList is None else handlerList)


def _handle_existing_loggers(existing: list[str], children: list[str], disable: bool) -> None:
    """Make ``dictConfig`` and ``fileConfig`` disable existing loggers only for the calling program."""
    if RUNNING.thread is not None:
        process = RUNNING.thread.program.process
        for name in existing:
            if isinstance(logger := logging.root.manager.loggerDict[name], logging.Logger):
                if name in children:
                    process.own_handlers(logger)
                elif logger.disabled != disable:
                    process.own_variable(logger, "disabled")
    _real_handle_loggers(existing, children, disable)


def _close_after_files(sock: SimulatedSocket) -> None:
    """Close a socket only when all files from its ``makefile`` are closed, as ``http.client`` expects."""
    if sock._io_refs and RUNNING.thread is not None and not RUNNING.thread.program.has_ended:
        vars(sock)["is_closing"] = True
    else:
        _close_socket(sock)


def _forget_file(sock: SimulatedSocket) -> None:
    sock._io_refs -= 1
    if not sock._io_refs and "is_closing" in vars(sock):
        sock.close()


def mark_started(public: Any, thread: ProgramThread) -> None:
    """Make a ``Thread`` look started."""
    public._ident = thread.ident
    public._started.set()


def shut_down_pools() -> None:
    """Let each ``ThreadPoolExecutor`` finish its work and end, as Python does after the main thread."""
    _POOL._python_exit()


class _CopiedLocal(_threading_local.local):
    """Replaces a ``threading.local`` that was created before the program.

    Real threads and a program's main thread begin with its values. A program's other threads begin with none.
    """

    def __init__(self, old: object) -> None:
        if RUNNING.thread is None or RUNNING.thread is RUNNING.thread.program.main:
            self.__dict__.update(vars(old))


# Objects that were created before the program are real ones, which do not know simulated threads. This maps
# the class of such an object to a function that makes its replacement.
OLD_OBJECTS: dict[type, Callable[[Any], object]] = {
    _thread.LockType: Lock,
    _thread.RLock: lambda _: threading.RLock(),
    _REAL_LOCAL: _CopiedLocal,
    queue.SimpleQueue: lambda _: queue.SimpleQueue(),
}


class OldObjectWatch:
    """Detects that a program uses a real ``RLock`` or ``threading.local`` which has not been replaced.

    To such an object, all simulated threads are the same thread. So the lock would exclude nobody, and the
    threads would share the local's values, without any error. Finding these objects is slow, so only an
    audited run does it.
    """

    def __init__(self) -> None:
        objects: list[Any] = gc.get_objects()
        harmless = vars(logging)["_lock"]  # held while handlers are configured
        locks = (one for one in objects if type(one) is _thread.RLock and one is not harmless)
        self._locks: list[Any] = [lock for lock in locks if not lock._is_owned()]  # type: ignore[attr-defined]
        self._locals = [one for one in objects if issubclass(type(one), _REAL_LOCAL) and one is not RUNNING]
        self._values: object = None

    def begin_step(self) -> None:
        self._values = self._read_locals()

    def find_shared_object(self, *, is_main: bool) -> str | None:
        """Describe the object that the running thread would share with others if it waited now, if any."""
        if any(lock._is_owned() for lock in self._locks):
            return "an RLock from before the program"
        if not is_main and self._read_locals() != self._values:
            return "a threading.local from before the program"
        return None

    def _read_locals(self) -> object:
        return [[*map(id, _REAL_LOCAL.__getattribute__(one, "__dict__").values())] for one in self._locals]
