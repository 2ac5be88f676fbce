"""Interrupt an agent that computes without ever suspending, for example in a loop that lacks an ``await``."""

import contextlib
import signal
import threading
from collections.abc import Iterator
from types import FrameType

from vicinal._explore.scheduling.call_sites import is_called_through, locate_agent_code
from vicinal._explore.scheduling.loop import Spinning, VirtualLoop
from vicinal._explore.scheduling.running_thread import RUNNING, find_running_loop
from vicinal.node._async.limits import MAX_STEP_CPU_SECONDS
from vicinal.node._async.step_timer import postpone_if_warning

TICKS = 10  # the number of times that the watchdog must see the same step
_DEBUGGERS = ("bdb", "_pydevd_bundle")


class StepTooLong(Spinning):
    """One step of the agent has used more CPU time than it may."""


@contextlib.contextmanager
def watch_for_endless_steps(step_timeout: float | None) -> Iterator[None]:
    """Raise ``StepTooLong`` in any step that takes more than ``step_timeout`` CPU seconds, or the default.

    This needs a timer signal. It therefore does nothing on Windows, outside the main thread, or if the
    program already handles that signal.
    """
    if (
        not hasattr(signal, "SIGVTALRM")
        or threading.current_thread() is not threading.main_thread()
        or signal.getsignal(signal.SIGVTALRM) != signal.SIG_DFL
    ):
        yield
        return
    limit = step_timeout or MAX_STEP_CPU_SECONDS
    last_step = None
    repeats = 0

    def on_tick(number: int, frame: FrameType | None) -> None:
        nonlocal last_step, repeats
        loop = find_running_loop()
        if not isinstance(loop, VirtualLoop) or RUNNING.is_switching:
            return
        step = (loop, loop.callbacks_run)
        last_step, repeats = step, repeats + 1 if step == last_step else 0
        if repeats and RUNNING.thread is not None and isinstance(loop.error, KeyboardInterrupt):
            loop.interrupt(loop.error)  # the program has swallowed it, and never waits
        if repeats < TICKS or postpone_if_warning(frame):
            return
        where = locate_agent_code()
        if RUNNING.thread is None:
            loop.interrupt(StepTooLong(f"computed for {limit:g} CPU seconds{where}"))
        if not is_called_through(_DEBUGGERS):
            loop.interrupt(StepTooLong(f"computed or waited for {limit:g} real seconds{where}"))

    try:
        signal.signal(signal.SIGVTALRM, on_tick)
        signal.setitimer(signal.ITIMER_VIRTUAL, limit / TICKS, limit / TICKS)
        yield
    finally:
        try:
            _stop_watching()
        except BaseException:  # Ctrl-C or a time limit has struck halfway
            _stop_watching()
            raise


def is_watching() -> bool:
    """Return whether the watchdog guards this thread, and so handles its signal."""
    if not hasattr(signal, "SIGVTALRM") or threading.current_thread() is not threading.main_thread():
        return False
    return getattr(signal.getsignal(signal.SIGVTALRM), "__module__", None) == __name__


def _stop_watching() -> None:
    signal.setitimer(signal.ITIMER_VIRTUAL, 0)
    signal.signal(signal.SIGVTALRM, signal.SIG_DFL)
