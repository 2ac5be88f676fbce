"""How a command ends: its exit code, the line about an error, and signals."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
import threading
from typing import TYPE_CHECKING, Any

from vicinal.runner.errors import Interrupted

if TYPE_CHECKING:
    from collections.abc import Coroutine, Iterator

EXIT_OK, EXIT_FAILED, EXIT_USER, EXIT_INTERRUPTED = 0, 1, 2, 130
_SIGNAL_OF = {KeyboardInterrupt: signal.SIGINT, Interrupted: signal.SIGTERM}


def say(error: object, code: int) -> int:
    """Write why something went wrong; the code that it is given."""
    sys.stderr.write(f"vicinal: {error}\n")
    return code


@contextlib.contextmanager
def in_order() -> Iterator[None]:
    """Let SIGTERM end a command as Ctrl-C does: with its processes, and with nothing left behind."""

    def end(number: int, frame: object) -> None:
        raise Interrupted(f"ended by {signal.Signals(number).name}")

    ours = threading.current_thread() is threading.main_thread()
    if not ours or signal.getsignal(signal.SIGTERM) is not signal.SIG_DFL:
        yield
        return
    signal.signal(signal.SIGTERM, end)
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)


@contextlib.contextmanager
def insisting() -> Iterator[None]:
    """Let an interruption come through that Python wraps or drops.

    Python wraps what is raised while a class is made, and drops what is raised in finalizers and in some
    callbacks of libraries. A command's first second is mostly that.
    """
    before, again = sys.unraisablehook, list[threading.Timer]()

    def dropped(what: sys.UnraisableHookArgs) -> None:
        if what.exc_type not in _SIGNAL_OF:
            before(what)
            return
        # Later: raised in this hook, it would be dropped again.
        again.append(threading.Timer(0.05, os.kill, (os.getpid(), _SIGNAL_OF[what.exc_type])))
        again[-1].start()

    sys.unraisablehook = dropped
    try:
        yield
    except RuntimeError as error:
        if isinstance(error.__cause__, KeyboardInterrupt | Interrupted):
            raise error.__cause__ from None
        raise
    finally:
        sys.unraisablehook = before
        for timer in again:
            timer.cancel()


def _heard_before(number: int, frame: object) -> None:
    """Ctrl-C once more, to a command that is on its way out."""


def hear_again() -> None:
    """Give Ctrl-C back to a program that goes on after an interrupted command."""
    if signal.getsignal(signal.SIGINT) is _heard_before:
        signal.signal(signal.SIGINT, signal.default_int_handler)


async def until_signal(work: Coroutine[Any, Any, Any]) -> Any:
    """What ``work`` returns.

    Raises:
        Interrupted: if a signal asked for the end before.
    """
    task = asyncio.current_task()
    assert task is not None
    loop = asyncio.get_running_loop()
    stopped_by: list[str] = []

    def stop(number: int, frame: object) -> None:
        # The first request ends the run in order; a second one must not cut the clean-up short.
        if not stopped_by:
            stopped_by.append(signal.Signals(number).name)
            loop.call_soon_threadsafe(task.cancel)

    # Not the loop's handlers: it closes the socket that they write to before it takes them back.
    before = {
        number: signal.signal(number, stop)
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
        if signal.getsignal(number) is not signal.SIG_IGN  # nohup means what it says
    }
    try:
        return await work
    except asyncio.CancelledError:
        if not stopped_by:
            raise
        if signal.SIGINT in before:
            before[signal.SIGINT] = _heard_before
        raise Interrupted(f"ended by {stopped_by[0]}; every process has been stopped") from None
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
