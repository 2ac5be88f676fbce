"""Keep a Ctrl-C from being lost in code that catches errors, and out of code that cannot bear one.

A ``KeyboardInterrupt`` strikes anywhere. A ``finally`` block may then fail on half-written state, a library
may wrap it in an error of its own, and Python itself drops one that strikes in a finalizer.
"""

import contextlib
import signal
import sys
from collections.abc import Callable, Iterator
from types import FrameType

from vicinal._base.system.signal_handlers import swap_signal_handlers


@contextlib.contextmanager
def reveal_interrupt() -> Iterator[Callable[[], bool]]:
    """End the ``with`` block with ``KeyboardInterrupt`` if one was raised in it, whatever became of that.

    Yield a function that returns whether Ctrl-C was pressed, so that long work can end early.
    """
    handled_before = sys.exception()  # the caller may be handling an earlier interrupt
    interrupts: list[KeyboardInterrupt] = []
    try:
        with _note_interrupts(interrupts):
            yield lambda: bool(interrupts)
    except Exception as error:
        interrupts += _find_interrupts_behind(error, handled_before)
        if not interrupts:
            raise
    if interrupts:
        raise interrupts[0] from None


@contextlib.contextmanager
def defer_interrupts() -> Iterator[None]:
    """Handle Ctrl-C and SIGTERM only at the end of the ``with`` block."""
    with _defer_signal(signal.SIGINT), _defer_signal(signal.SIGTERM):
        yield


@contextlib.contextmanager
def _defer_signal(number: int) -> Iterator[None]:
    """Handle a signal only at the end of the ``with`` block. A signal mask would pass to child processes."""
    handler = signal.getsignal(number)
    if not callable(handler):
        yield
        return
    received: list[int] = []
    try:
        with swap_signal_handlers({number: lambda number, frame: received.append(number)}):
            yield
    finally:
        if received:
            handler(number, None)


@contextlib.contextmanager
def _note_interrupts(interrupts: list[KeyboardInterrupt]) -> Iterator[None]:
    """Append each interrupt that the handler of Ctrl-C raises during the ``with`` block."""
    handler = signal.getsignal(signal.SIGINT)
    if not callable(handler):
        yield
        return

    def on_signal(number: int, frame: FrameType | None) -> None:
        try:
            handler(number, frame)
        except KeyboardInterrupt as interrupt:
            interrupts.append(interrupt)
            raise

    with swap_signal_handlers({signal.SIGINT: on_signal}):
        yield


def _find_interrupts_behind(error: BaseException, ignored: BaseException | None) -> list[KeyboardInterrupt]:
    """Return the interrupts among the exceptions that led to an error, other than through ``ignored``."""
    found = [error]
    for effect in found:  # the list grows
        members = effect.exceptions if isinstance(effect, BaseExceptionGroup) else ()
        for cause in (effect.__cause__, effect.__context__, *members):
            if cause is not None and cause is not ignored and not any(cause is x for x in found):
                found.append(cause)
    # The subclasses are vicinal's own, with which it ends one step or one simulated program.
    return [cause for cause in found if type(cause) is KeyboardInterrupt]
