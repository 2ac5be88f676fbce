"""``select.select`` and ``select.poll`` inside an agent.

Under ``intercept="full"``, they answer for simulated sockets if that needs no wait. Under ``intercept=True``
the operating system answers, with a notice. In a program's thread, they answer and wait.
"""

import select
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any

from vicinal._explore.scheduling.running_thread import RUNNING

if TYPE_CHECKING:
    import socket

    from vicinal._explore.interception.socket_loop import SocketLoop
    from vicinal._explore.programs.threads import ProgramThread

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
    if (thread := RUNNING.thread) is not None:
        return _select_in_program(real, thread, readers, writers, timeout)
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
        loop.refuse("a socket that blocks (select)", "blocking")
    return readable, writable, []


def _select_in_program(
    real: Callable[..., Any],
    thread: ProgramThread,
    readers: list[_File],
    writers: list[_File],
    timeout: float | None,
) -> object:
    if timeout is not None and timeout < 0:
        raise ValueError("timeout must be non-negative")
    find = thread.loop.find_socket
    watched = [
        (file, find(file), writing) for writing, files in enumerate((readers, writers)) for file in files
    ]
    real_files = [[file for file in files if find(file) is None] for files in (readers, writers)]
    ready: list[list[_File]] = [*real(*real_files, [], 0)] if any(real_files) else [[], [], []]
    sockets = [(sock, bool(writing)) for _, sock, writing in watched if sock is not None]
    if not any(ready):
        if any(real_files) and timeout != 0:
            thread.loop.refuse("a wait for a real file or pipe (select)")
        thread.wait_for_sockets(sockets, timeout)
    for file, sock, writing in watched:
        if sock is not None and (sock.fileno() < 0 or sock.is_ready(writing=bool(writing))):
            ready[writing].append(file)
    return tuple(ready)


class WatchedPoll:
    """An agent's result of ``select.poll``."""

    def __init__(self, real: Callable[[], Any], loop: SocketLoop) -> None:
        self._poll = real()
        self._loop = loop
        self._has_real_files = False
        self._masks: dict[int, int] = {}  # the descriptor of a simulated socket -> the events asked for

    def register(self, file: _File, *events: int) -> None:
        self._poll.register(file, *events)
        if (sock := self._loop.find_socket(file)) is None:
            self._has_real_files = True
            return
        if self._loop.answers_polls or RUNNING.thread is not None:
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
        if (thread := RUNNING.thread) is not None:
            if not self._list_ready():
                self._wait(thread, None if timeout is None or timeout < 0 else timeout / 1000)
            return self._list_ready()
        if not self._masks:
            return self._poll.poll(timeout)
        ready = self._list_ready()
        if not ready and timeout != 0:
            self._loop.refuse("a socket that blocks (poll)", "blocking")
        return ready

    def _wait(self, thread: ProgramThread, seconds: float | None) -> None:
        if self._has_real_files and seconds != 0:
            self._loop.refuse("a wait for a real file or pipe (poll)")
        sockets = [
            (sock, event == select.POLLOUT)
            for descriptor, mask in self._masks.items()
            for event in (select.POLLIN, select.POLLOUT)
            if mask & event and (sock := self._loop.find_socket(descriptor)) is not None
        ]
        thread.wait_for_sockets(sockets, seconds)

    def _list_ready(self) -> list[tuple[int, int]]:
        found = dict(self._poll.poll(0))  # the system calls each simulated socket invalid
        for descriptor, mask in self._masks.items():
            sock = self._loop.find_socket(descriptor)
            reported = mask | select.POLLERR | select.POLLHUP
            found[descriptor] = select.POLLNVAL if sock is None else sock.list_poll_events() & reported
        return [(descriptor, events) for descriptor, events in found.items() if events]
