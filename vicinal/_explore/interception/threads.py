"""The threads that an agent starts under ``intercept``.

An audited run refuses them. Other runs allow them, because a search may pass although a library starts a
thread once in a process, or only at a restart. Such a thread is kept from real sockets.
"""

import _socket
import inspect
import sys
from collections.abc import Callable
from typing import TYPE_CHECKING

from vicinal._explore.interception.addresses import LOOK_UPS
from vicinal._explore.interception.callers import assign_this_thread, find_responsible_agent

if TYPE_CHECKING:
    from threading import Thread

    from vicinal._explore.interception.socket_loop import SocketLoop

_NETWORK_METHODS = ("bind", "connect", "connect_ex", "listen", "send", "sendall", "sendmsg", "sendto")


def guard_thread_start(real_start: Callable[[Thread], None]) -> Callable[[Thread], None]:
    """Return the replacement of ``Thread.start``."""
    # A test may have replaced the method, in order to keep a library from starting its thread.
    is_original = getattr(real_start, "__module__", None) == "threading"

    def start(thread: Thread) -> None:
        loop = find_responsible_agent()
        if loop is not None:
            # Compiled code may crash if this raises, so leave its threads to the audit.
            if loop.is_audited and is_original and not _is_compiled(thread):
                loop.refuse("a thread", "thread")
            _confine(thread, loop)
        real_start(thread)
        if loop is not None and thread.ident is not None:
            loop.report_thread()

    return start


def _confine(thread: Thread, loop: SocketLoop) -> None:
    real_run = thread.run

    def run() -> None:
        assign_this_thread(loop)
        sys.setprofile(_refuse_sockets)  # the thread may outlast the simulation, and so its `SocketGuard`
        real_run()

    thread.run = run  # type: ignore[method-assign]


def _refuse_sockets(frame: object, event: str, function: Callable[..., object]) -> None:
    if event == "c_call" and _reaches_network(function) and (loop := find_responsible_agent()) is not None:
        loop.refuse(f"a socket in a thread ({function.__name__})", "thread")


def _reaches_network(function: Callable[..., object]) -> bool:
    owner = getattr(function, "__self__", None)
    if owner is _socket:
        return function.__name__ in LOOK_UPS and function.__name__ != "gethostname"
    return isinstance(owner, _socket.socket) and function.__name__ in _NETWORK_METHODS


def _is_compiled(thread: Thread) -> bool:
    """Return whether a thread's target is a function or method of an extension module."""
    target = getattr(thread, "_target", None)
    function = getattr(target, "__func__", target)
    return inspect.isbuiltin(function) or (
        inspect.ismethoddescriptor(function) and hasattr(function, "__name__")
    )
