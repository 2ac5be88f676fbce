"""The signals that a program sends to itself, usually so that its supervisor starts it again."""

import functools
import signal
import threading
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from vicinal._explore.programs.program import Program
    from vicinal._explore.programs.threads import ProgramThread

SIGNAL_STATUS = 128  # a shell reports a process that a signal has ended with this plus the signal's number
_HARMLESS = [getattr(signal, name, None) for name in ("SIGCHLD", "SIGCONT", "SIGURG", "SIGWINCH")]


class OwnInterrupt(KeyboardInterrupt):
    """A program has interrupted itself. Unlike the user's Ctrl-C, this does not end the search."""


class Signals:
    """The handlers of one start.

    Python runs a handler on top of the main thread's wait. Here it has a thread of its own, and only its
    exception goes to the main thread.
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
        if not is_main and not self._program.has_ended:  # after its end, another thread unwinds its tasks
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
