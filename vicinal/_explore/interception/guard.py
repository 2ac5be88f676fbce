"""Give an agent simulated sockets, and stop its calls on real ones before they take effect.

The methods are replaced in their classes, which reaches existing objects and every name of a class.
An audit hook could not be removed again, and would slow down all code.
"""

import socket
from collections.abc import Callable, Iterator
from ssl import SSLContext, SSLObject, SSLSocket
from threading import Condition, Thread
from typing import TYPE_CHECKING, Any

from vicinal._explore.interception.callers import find_calling_agent, find_responsible_agent
from vicinal._explore.interception.threads import guard_thread_start

if TYPE_CHECKING:
    from vicinal._explore.interception.socket_loop import SocketLoop
    from vicinal._explore.scheduling.loop import OutsideKind

_SOCKET = socket.socket
_TRAFFIC_METHODS = (
    "accept connect connect_ex listen recv recv_into recvfrom recvfrom_into recvmsg recvmsg_into send "
    "sendall sendfile sendmsg sendto shutdown"
)
_WRAPPED_SOCKET = "a socket with TLS from wrap_socket"
_TLS_METHODS = ("do_handshake", "read", "send", "write")  # these bypass the methods of `socket`


class SocketGuard:
    """Replaces the methods, and restores them. Both can be repeated, also after an interruption."""

    def __init__(self) -> None:
        self._originals: dict[tuple[type, str], object] = {}  # None if the class only inherits the method

    def install(self) -> None:
        for owner, name, method in _build_methods():
            if (owner, name) not in self._originals and not _is_mocked(owner, name):
                self._originals[owner, name] = vars(owner).get(name)
                setattr(owner, name, method)

    def remove(self) -> None:
        for (owner, name), original in self._originals.items():
            if original is not None:
                setattr(owner, name, original)
            elif name in vars(owner):
                delattr(owner, name)
        self._originals.clear()


def _build_methods() -> Iterator[tuple[type, str, object]]:
    yield _SOCKET, "__new__", staticmethod(_create_socket)
    # Some modules bind a socket during their import, to find out whether the system has IPv6.
    yield _refuse(_SOCKET, "bind", "a socket that is not simulated (bind)", "real-socket")
    for name in _TRAFFIC_METHODS.split():
        if hasattr(_SOCKET, name):
            yield _refuse(
                _SOCKET, name, f"a socket that is not simulated ({name})", "real-socket", during_imports=True
            )
    for name in _TLS_METHODS:
        yield _refuse(SSLSocket, name, _WRAPPED_SOCKET, "tls-socket", during_imports=True)
    yield _refuse(SSLContext, "wrap_socket", _WRAPPED_SOCKET, "tls-socket")
    yield SSLObject, "write", _split_tls_writes(SSLObject.write)
    yield Thread, "start", guard_thread_start(Thread.start)
    # Queues, events and futures wait here. The loop could never end the wait, since it has the same thread.
    waiting = "a thread that waits (in loop.run_in_executor)"
    yield _refuse(
        Condition,
        "wait",
        waiting,
        "executor",
        only_if=lambda loop: loop.is_in_executor and loop is find_calling_agent(),
    )


def _create_socket(cls: type[socket.socket], *args: Any, **kwargs: Any) -> object:
    loop = find_calling_agent() if cls is _SOCKET else None
    simulated = None if loop is None else loop.sockets.create(*args, **kwargs)
    # Other sockets are refused at their first use. Compiled code may crash if `socketpair` raises.
    return simulated or socket.SocketType.__new__(cls)


def _split_tls_writes(real: Callable[[SSLObject, bytes], int]) -> object:
    """Return a version of ``SSLObject.write`` through which short reads reach the peer's program."""

    def write(self: SSLObject, data: bytes) -> int:
        loop = find_calling_agent()
        if loop is None or not loop.sockets.tcp.short_reads.is_in_force:
            return real(self, data)
        # A write to memory is never partial.
        return sum(real(self, part) for part in loop.sockets.tcp.short_reads.split_plaintext(bytes(data)))

    return write


def _is_mocked(owner: type, name: str) -> bool:
    """Return whether a test has put a mock in place of a method, which then needs no guard."""
    return hasattr(getattr(owner, name), "assert_called")


def _refuse(
    owner: type,
    name: str,
    description: str,
    kind: OutsideKind,
    *,
    during_imports: bool = False,
    only_if: Callable[[SocketLoop], bool] | None = None,
) -> tuple[type, str, object]:
    """Return the class, the name, and a version of that method which agents cannot call."""
    real = getattr(owner, name)

    def guarded(self: object, /, *args: object, **kwargs: object) -> object:
        loop = find_responsible_agent(during_imports=during_imports)
        if loop is not None and (only_if is None or only_if(loop)):
            loop.refuse(description, kind)
        return real(self, *args, **kwargs)

    return owner, name, guarded
