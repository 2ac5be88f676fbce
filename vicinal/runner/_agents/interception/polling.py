"""``select.select`` and ``select.poll`` inside an agent.

Under ``intercept="full"``, they answer for simulated sockets if that needs no wait. Under ``intercept=True``
the operating system answers, with a notice, because the digests of released seeds depend on it.
"""

from __future__ import annotations

import select
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import socket
    from collections.abc import Callable, Iterable

    from vicinal.runner._agents.interception.socket_loop import SocketLoop

    _File = int | socket.socket


def watch_select(
    real: Callable[..., Any],
    loop: SocketLoop,
    readers: Iterable[_File],
    writers: Iterable[_File],
    others: Iterable[_File],
    timeout: float | None = None,
) -> object:
    """Call ``select.select`` for an agent."""
    readers, writers, others = list(readers), list(writers), list(others)
    if all(loop.find_socket(file) is None for file in readers + writers + others):
        return real(readers, writers, others, timeout)
    if not loop.answers_polls:
        loop.report_polling()
        return real(readers, writers, others, timeout)

    def is_ready(file: _File, *, writing: bool) -> bool:
        if (sock := loop.find_socket(file)) is not None:
            return sock.is_ready(writing=writing)
        return any(real([], [file], [], 0) if writing else real([file], [], [], 0))

    readable = [file for file in readers if is_ready(file, writing=False)]
    writable = [file for file in writers if is_ready(file, writing=True)]
    if not readable and not writable and timeout != 0:
        loop.refuse("a socket that blocks (select)")
    return readable, writable, []


class WatchedPoll:
    """An agent's result of ``select.poll``."""

    def __init__(self, real: Callable[[], Any], loop: SocketLoop) -> None:
        self._poll = real()
        self._loop = loop
        self._masks: dict[int, int] = {}  # the descriptor of a simulated socket -> the events asked for

    def register(self, file: _File, *events: int) -> None:
        self._poll.register(file, *events)
        if (sock := self._loop.find_socket(file)) is None:
            return
        if self._loop.answers_polls:
            self._masks[sock.fileno()] = events[0] if events else select.POLLIN | select.POLLOUT
        else:
            self._loop.report_polling()

    def modify(self, file: _File, events: int) -> None:
        self._poll.modify(file, events)
        self.register(file, events)

    def unregister(self, file: _File) -> None:
        self._poll.unregister(file)
        if self._masks:
            self._masks.pop(file if isinstance(file, int) else file.fileno(), None)

    def poll(self, timeout: float | None = None) -> object:
        if not self._masks:
            return self._poll.poll(timeout)
        found = dict(self._poll.poll(0))  # the system calls each simulated socket invalid
        for descriptor, mask in self._masks.items():
            sock = self._loop.find_socket(descriptor)
            reported = mask | select.POLLERR | select.POLLHUP
            found[descriptor] = select.POLLNVAL if sock is None else sock.list_poll_events() & reported
        ready = [(descriptor, events) for descriptor, events in found.items() if events]
        if not ready and timeout != 0:
            self._loop.refuse("a socket that blocks (poll)")
        return ready
