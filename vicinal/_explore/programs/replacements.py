"""Replace the locks, threads and system calls of the standard library while a simulation has a program.

The real ones would block, signal or end the test's own process. Many modules keep such a function under a
name of their own, after ``from threading import Lock``, so the globals of the imported modules are patched
too.

Outside a program's threads, each replacement behaves as the real function does.
"""

import _thread
import asyncio
import atexit
import builtins
import contextlib
import functools
import io
import logging
import os
import sched
import selectors
import signal
import socket
import ssl
import subprocess
import sys
import threading
import time
import uuid
import weakref
import zlib
from collections.abc import Callable, Iterator
from types import BuiltinFunctionType, ModuleType
from typing import TYPE_CHECKING, Any, NoReturn

from vicinal._explore.interception.sockets import StreamSocket
from vicinal._explore.programs import internals
from vicinal._explore.programs.file_locks import lock_file
from vicinal._explore.programs.threads import Lock
from vicinal._explore.scheduling.call_sites import is_called_through
from vicinal._explore.scheduling.running_thread import RUNNING

if TYPE_CHECKING:
    from vicinal._explore.programs.threads import ProgramThread

_POPEN = subprocess.Popen
_REGISTER_AT_EXIT = atexit.register
_REFUSED = {
    "a subprocess": "os.fork os.forkpty os.system os.posix_spawn os.posix_spawnp os.execv os.execve "
    "os.startfile _posixsubprocess.fork_exec",
    "a signal": "os.killpg os.abort signal.alarm signal.setitimer signal.pthread_kill signal.sigwait "
    "_thread.interrupt_main",
    "a selector": "select.epoll select.kqueue",
}
_THREAD_KEY = "_vicinal_thread"  # the attribute of a `Thread` that holds its `ProgramThread`


class _Selector(getattr(selectors, "PollSelector", selectors.SelectSelector)):  # type: ignore[misc]
    """Replaces ``selectors.DefaultSelector``."""


def _in_program(real: Any, simulated: Callable[..., object], *, during_imports: bool = False) -> Any:
    """Return a function that calls ``simulated`` in a program's threads, and ``real`` elsewhere.

    ``simulated`` gets the calling thread as its first argument. While a program imports a library, ``real``
    is called too, unless ``during_imports`` is set.
    """

    @functools.wraps(real, updated=())
    def call(*args: Any, **kwargs: Any) -> object:
        thread = RUNNING.thread
        if thread is None or (not during_imports and thread.program.process.is_in_outside_code()):
            return real(*args, **kwargs)
        return simulated(thread, *args, **kwargs)

    return call


def _refuse(description: str, thread: ProgramThread, /, *args: object, **kwargs: object) -> NoReturn:
    if is_called_through(["multiprocessing"]):
        thread.loop.refuse("multiprocessing", "multiprocessing")
    thread.loop.refuse(description, "system")


def _refuse_command(
    thread: ProgramThread, popen: object, /, args: object = None, *more: object, **options: object
) -> NoReturn:
    """Refuse a ``Popen``. The module ``platform`` copes with a missing command, so it gets that error."""
    if is_called_through(["platform"]):
        raise FileNotFoundError(f"the command {args!r} is not simulated")
    _refuse(f"a subprocess for {args!r:.100}", thread)


def _start(creator: ProgramThread, public: threading.Thread) -> None:
    if creator.program.process.is_in_outside_code():
        creator.loop.refuse("a thread that a library starts during its import", "import-thread")
    if public.ident is not None:
        raise RuntimeError("threads can only be started once")
    vars(public)[_THREAD_KEY] = creator.program.start_thread(public, public.run)
    creator.suspend(0)  # the real method waits until the thread runs


def _start_new_thread(creator: ProgramThread, function: Any, args: Any, kwargs: Any = None) -> int | None:
    _start(creator, public := threading.Thread(target=function, args=args, kwargs=kwargs, daemon=True))
    return public.ident


def _for_started_thread(real: Callable[..., object], simulated: Callable[..., object]) -> object:
    def method(public: threading.Thread, *args: object, **kwargs: object) -> object:
        thread = vars(public).get(_THREAD_KEY)
        return real(public, *args, **kwargs) if thread is None else simulated(thread, *args, **kwargs)

    return method


def _get_public(thread: ProgramThread) -> threading.Thread:
    vars(thread.public)[_THREAD_KEY] = thread  # the main thread has not passed through `_start`
    return thread.public


def _register_at_exit(thread: ProgramThread, function: Any, /, *args: Any, **kwargs: Any) -> object:
    """Ignore a program's ``atexit`` handler, which would run after the test and with real sockets."""
    # It registers one handler for the whole process.
    if getattr(function, "__self__", None) is weakref.finalize:
        _REGISTER_AT_EXIT(function, *args, **kwargs)
    return function


def _kill(thread: ProgramThread, process_id: int, number: int) -> None:
    # Signal 0 asks whether a process is alive. That has no answer here, since all programs share one id.
    if process_id != os.getpid() or not number:
        _refuse("a signal (os.kill)", thread)
    thread.program.signals.send(thread, number)


def _name_machine(real: os.uname_result, thread: ProgramThread) -> os.uname_result:
    return os.uname_result((real.sysname, thread.loop.sockets.host, *real[2:]))


def _replace_open(real: Callable[..., Any]) -> object:
    def open_file(thread: ProgramThread, file: object, *args: object, **options: object) -> object:
        process = thread.program.process
        if isinstance(file, int) and file in process.standard_descriptors:
            args = args[:5]  # those before `closefd`
            options["closefd"] = False
        opened = real(file, *args, **options)
        # The descriptor is being reused, so its last file is closed and unlocked.
        if not isinstance(file, int):
            process.file_locks.pop(opened.fileno(), None)
        return opened

    # Like the built-in `open`, it must not become a method if a class holds it.
    return staticmethod(_in_program(real, open_file, during_imports=True))


def _keep_streams_in_place(real: Callable[..., int]) -> object:
    def duplicate(thread: ProgramThread, fd: int, fd2: int, inheritable: bool = True) -> int:
        return fd2 if fd2 in thread.program.process.standard_descriptors else real(fd, fd2, inheritable)

    return _in_program(real, duplicate)


def _make_socket_pair(thread: ProgramThread, *args: object, **kwargs: object) -> tuple[object, object]:
    table = thread.loop.sockets
    listener, client = table.open_socket(StreamSocket), table.open_socket(StreamSocket)
    with contextlib.closing(listener):
        listener.listen()
        client.connect(listener.getsockname())
        return client, listener.accept()[0]


def _skip_tls_to_broker(real: Callable[..., object]) -> object:
    def wrap_socket(
        thread: ProgramThread, context: object, sock: Any, *args: object, **kwargs: object
    ) -> Any:
        with contextlib.suppress(OSError):
            if sock.getpeername()[1] in thread.loop.sockets.tcp.mqtt.broker_ports:
                sock.do_handshake = lambda: None
                return sock
        return real(context, sock, *args, **kwargs)

    return _in_program(real, wrap_socket)


def _change_own_handlers(real: Callable[..., object]) -> object:
    def change(thread: ProgramThread, logger: logging.Logger, hdlr: logging.Handler) -> None:
        thread.program.process.own_handlers(logger)
        real(logger, hdlr)

    return _in_program(real, change)


def _check_loop_factory(real: Callable[..., object]) -> object:
    def initialise(
        thread: ProgramThread, runner: object, *, loop_factory: Any = None, **options: object
    ) -> None:
        module = getattr(loop_factory, "__module__", "asyncio")
        if module.partition(".")[0] != "asyncio":
            thread.loop.refuse(f"an event loop from {module}", "event-loop")
        real(runner, **options)

    return _in_program(real, initialise)


def _build_functions() -> Iterator[tuple[object, object]]:
    """Yield the functions and classes that are replaced in every module, each with its replacement."""
    yield threading.Lock, Lock
    yield _thread.allocate_lock, Lock
    yield from internals.PYTHON_CLASSES.items()
    yield selectors.DefaultSelector, _Selector
    always: dict[object, Callable[..., object]] = {
        threading.get_ident: lambda thread: thread.ident,
        threading.current_thread: _get_public,
        threading.main_thread: lambda thread: _get_public(thread.program.main),
        threading.enumerate: lambda thread: [*map(_get_public, thread.program.threads)],
        threading.active_count: lambda thread: len(thread.program.threads),
        _thread.start_new_thread: _start_new_thread,
        os._exit: lambda thread, status: thread.program.exit_now(thread, status),
        signal.signal: lambda thread, number, handler: thread.program.signals.set_handler(
            thread, number, handler
        ),
        signal.getsignal: lambda thread, number: thread.program.signals.get_handler(number),
        getattr(signal, "pause", None): lambda thread: thread.program.signals.pause(thread),
        input: lambda thread, prompt="": thread.suspend(),  # there is no input, so it waits for ever
        socket.getdefaulttimeout: lambda thread: thread.program.process.socket_timeout,
        socket.setdefaulttimeout: lambda thread, seconds: setattr(
            thread.program.process, "socket_timeout", seconds
        ),
        asyncio.set_event_loop_policy: lambda thread, policy: None,
    }
    for real, simulated in always.items():
        if real is not None:
            yield real, _in_program(real, simulated, during_imports=True)
    if hasattr(os, "uname"):
        yield (
            os.uname,
            _in_program(os.uname, functools.partial(_name_machine, os.uname()), during_imports=True),
        )
    if fcntl := sys.modules.get("fcntl"):  # file_locks has imported it, except on Windows
        yield fcntl.flock, _in_program(fcntl.flock, lock_file)
        # A lock of lockf excludes only other processes, so it has no effect here.
        yield fcntl.lockf, _in_program(fcntl.lockf, lambda thread, *args: None)
    yield os.kill, _in_program(os.kill, _kill)
    yield (
        signal.raise_signal,
        _in_program(signal.raise_signal, lambda thread, number: _kill(thread, os.getpid(), number)),
    )
    yield os.dup2, _keep_streams_in_place(os.dup2)
    yield atexit.register, _in_program(atexit.register, _register_at_exit)
    yield socket.socketpair, _in_program(socket.socketpair, _make_socket_pair)
    yield (
        uuid.getnode,
        _in_program(uuid.getnode, lambda thread: zlib.crc32(thread.loop.sockets.host.encode())),
    )
    for what, names in _REFUSED.items():
        for name in names.split():
            module, _, function = name.partition(".")
            if (real := getattr(sys.modules.get(module), function, None)) is not None:
                yield real, _in_program(real, functools.partial(_refuse, f"{what} ({name})"))


def _build_attributes() -> Iterator[internals.Variable]:
    """Yield the patches of single attributes, for which no module needs to be searched.

    Some of them wrap the replacements that ``intercept`` has installed.
    """
    thread_class, logger_class = threading.Thread, logging.Logger
    yield from internals.list_replacements(lambda real: _FUNCTIONS[id(real)][1])
    yield thread_class, "start", _in_program(thread_class.start, _start, during_imports=True)
    yield (
        thread_class,
        "join",
        _for_started_thread(thread_class.join, lambda t, timeout=None: t.join(timeout)),
    )
    yield thread_class, "is_alive", _for_started_thread(thread_class.is_alive, lambda t: t.is_alive)
    for module in (builtins, io):
        if isinstance(module.open, BuiltinFunctionType):  # leave the test's own mock alone
            yield module, "open", _replace_open(module.open)
    yield _POPEN, "__init__", _in_program(_POPEN.__init__, _refuse_command)
    yield ssl.SSLContext, "wrap_socket", _skip_tls_to_broker(ssl.SSLContext.wrap_socket)
    yield logger_class, "addHandler", _change_own_handlers(logger_class.addHandler)
    yield logger_class, "removeHandler", _change_own_handlers(logger_class.removeHandler)
    yield asyncio.Runner, "__init__", _check_loop_factory(asyncio.Runner.__init__)
    yield sched.scheduler.__init__, "__defaults__", (time.monotonic, time.sleep)


_FUNCTIONS = {id(real): (real, replacement) for real, replacement in _build_functions()}
# id of a replacement -> the real function. If two share a replacement, the first of them is restored.
_ORIGINALS = {id(replacement): real for real, replacement in reversed(_FUNCTIONS.values())}
_searched: dict[str, object] = {}  # sys.modules as it was at the last search
_bindings: list[tuple[dict[str, Any], str]] = []  # a module's namespace, and a name that may need replacing


def _search_module(name: str, module: object) -> list[tuple[dict[str, Any], str]]:
    package = name.partition(".")[0]
    is_standard = package in sys.stdlib_module_names and name not in internals.STANDARD_MODULES
    if is_standard or package in ("vicinal", "_pytest") or not issubclass(type(module), ModuleType):
        return []
    namespace = object.__getattribute__(module, "__dict__")  # `vars` would load a lazy module
    old_objects = () if name == "threading" else internals.OLD_OBJECTS  # its locks are for real threads
    return [
        (namespace, key)
        for key, value in namespace.copy().items()
        if id(value) in _FUNCTIONS or id(value) in _ORIGINALS or type(value) in old_objects
    ]


def _search_new_modules() -> list[tuple[dict[str, Any], str]]:
    modules = sys.modules.copy()
    if modules == _searched:
        return []
    new = {name: module for name, module in modules.items() if _searched.get(name) is not module}
    bindings = [binding for name, module in new.items() for binding in _search_module(name, module)]
    _searched.clear()
    _searched.update(modules)
    _bindings.extend(bindings)
    return bindings


def _restore_in_new_modules() -> None:
    """Restore the real functions in the libraries that were imported while the replacements were active."""
    for namespace, name in _search_new_modules():
        namespace[name] = _ORIGINALS.get(id(namespace[name]), namespace[name])


@contextlib.contextmanager
def replace_threads_and_system_calls() -> Iterator[None]:
    """Install the replacements for the ``with`` block. Then restore the originals and loggers' settings."""
    _search_new_modules()
    loggers = [
        one for one in list(logging.root.manager.loggerDict.values()) if isinstance(one, logging.Logger)
    ]
    settings = [(logger, logger.level, logger.disabled, logger.propagate) for logger in loggers]
    disabled_below = logging.root.manager.disable
    attributes = [(owner, name, getattr(owner, name), new) for owner, name, new in _build_attributes()]
    names: list[tuple[dict[str, Any], str, object, object]] = []
    try:
        for owner, name, _, new in attributes:
            setattr(owner, name, new)
        # The main module is searched each time, because that of a notebook keeps changing.
        bindings = [*_bindings, *_search_module("__main__", sys.modules.get("__main__"))]
        bindings += [
            (vars(handler), "lock") for logger in (logging.root, *loggers) for handler in logger.handlers
        ]
        _replace_names(bindings, names)
        yield
    finally:
        for namespace, name, old, new in names:
            if namespace.get(name) is new:
                namespace[name] = old
        for owner, name, old, _ in attributes:
            setattr(owner, name, old)
        _restore_in_new_modules()
        for logger, *values in settings:
            vars(logger).update(zip(("level", "disabled", "propagate"), values, strict=True))
        logging.disable(disabled_below)  # which also clears the loggers' caches


def _replace_names(bindings: list[tuple[dict[str, Any], str]], done: list[Any]) -> None:
    """Replace functions first, and then the ``OLD_OBJECTS``, whose replacements are built with them.

    Each change is appended to ``done``, so that it can be undone.
    """
    for namespace, name in bindings:
        if id(old := namespace.get(name)) in _FUNCTIONS:
            namespace[name] = _FUNCTIONS[id(old)][1]
            done.append((namespace, name, old, namespace[name]))
    made: dict[int, object] = {}  # one object may have several names
    for namespace, name in bindings:
        if type(old := namespace.get(name)) in internals.OLD_OBJECTS:
            namespace[name] = made.setdefault(id(old), internals.OLD_OBJECTS[type(old)](old))
            done.append((namespace, name, old, namespace[name]))
