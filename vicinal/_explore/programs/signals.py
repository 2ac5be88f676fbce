"""Simulate the signals that a program sends to itself, usually to make its supervisor restart it.

A real signal would reach the test's own process.
"""

import functools
import signal
import threading
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from vicinal._explore.programs.program import Program
    from vicinal._explore.programs.threads import ProgramThread

SIGNAL_STATUS = 128  # in a shell, a process that signal N has ended has the status 128 + N
_HARMLESS = [getattr(signal, name, None) for name in ("SIGCHLD", "SIGCONT", "SIGURG", "SIGWINCH")]


class OwnInterrupt(KeyboardInterrupt):
    """A ``KeyboardInterrupt`` that a program has caused itself. Unlike Ctrl-C, it does not end the search."""


class Signals:
    """The signal handlers of one execution of a program.

    In a process, a handler runs in the main thread, in the middle of whatever that waits for. Here it runs in
    a thread of its own. If it raises an exception, that is raised in the main thread.
    """

    def __init__(self, program: Program) -> None:
        self._program = program
        self._handlers: dict[int, Any] = {signal.SIGINT: signal.default_int_handler}
        self._handling: list[ProgramThread] = []
        self._paused: list[ProgramThread] = []

    def get_handler(self, number: int) -> object:
        return self._handlers.get(number, signal.SIG_DFL)

    def set_handler(self, thread: ProgramThread | None, number: int, handler: object) -> object:
        is_main = thread is self._program.main or thread in self._handling
        # During the clean-up, its tasks run in another thread.
        if not is_main and not self._program.has_ended:
            raise ValueError("signal only works in main thread of the main interpreter")
        previous = self.get_handler(number)
        self._handlers[number] = handler
        return previous

    def pause(self, thread: ProgramThread) -> None:
        self._paused.append(thread)
        try:
            thread.suspend()
        finally:
            self._paused.remove(thread)

    def send(self, sender: ProgramThread, number: int) -> None:
        handler = self.get_handler(number)
        if callable(handler):
            public = threading.Thread(name="signal handler", daemon=False)
            handle = functools.partial(self._handle, handler, number)
            self._handling.append(self._program.start_thread(public, handle))
            sender.suspend(0)
        elif handler == signal.SIG_DFL and number not in _HARMLESS:
            self._program.exit_now(sender, SIGNAL_STATUS + number)

    def _handle(self, handler: Any, number: int) -> None:
        try:
            handler(number, None)
        except KeyboardInterrupt:
            self._program.interrupt_main(OwnInterrupt())
        except (Exception, SystemExit) as error:
            self._program.interrupt_main(error)
        for thread in self._paused:
            thread.wake()
