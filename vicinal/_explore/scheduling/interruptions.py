"""Let an exception from a signal handler end a simulation, as pytest-timeout's does.

A handler raises inside whatever code is running. There it would count as a failure of the agent, wait
unnoticed in a background task, or be caught.
"""

import contextlib
import signal
from collections.abc import Callable, Iterator
from types import FrameType
from typing import TYPE_CHECKING, Any, NoReturn

from vicinal._base.system.signal_handlers import swap_signal_handlers
from vicinal._explore.errors import is_verdict
from vicinal._explore.scheduling.loop import VirtualLoop
from vicinal._explore.scheduling.running_thread import RUNNING, find_running_loop

if TYPE_CHECKING:
    from vicinal._explore.scheduling.clock import VirtualClock

__tracebackhide__ = is_verdict

# The signals of time limits, and of requests to stop. Asking for all signals would slow down short runs.
_NAMES = "SIGXCPU SIGINT SIGBREAK SIGTERM SIGHUP SIGQUIT SIGUSR1 SIGUSR2"
_SIGNALS = [getattr(signal, name) for name in _NAMES.split() if hasattr(signal, name)]
# A timer is a limit from outside only if it already runs. An agent or a condition may set one for itself.
_TIMERS = (
    {signal.SIGALRM: signal.ITIMER_REAL, signal.SIGPROF: signal.ITIMER_PROF}
    if hasattr(signal, "setitimer")
    else {}
)


@contextlib.contextmanager
def pass_on_interruptions(clock: VirtualClock, *, only_ctrl_c: bool = False) -> Iterator[None]:
    """If one of the program's signal handlers raises an exception, stop the run and raise it from here.

    With ``only_ctrl_c``, do so for Python's own handler instead, since scripts catch ``KeyboardInterrupt``.
    """
    interruptions: list[BaseException] = []

    def raise_interruption() -> NoReturn:
        raise interruptions[0] from None

    def watch(handler: Callable[..., object]) -> Callable[[int, FrameType | None], None]:
        def on_signal(number: int, frame: FrameType | None) -> None:
            try:
                handler(number, frame)
            except BaseException as error:
                interruptions.append(error)
                clock.call_first_at(clock.now, raise_interruption)
                loop = find_running_loop()
                if isinstance(loop, VirtualLoop):
                    loop.error = error
                if not RUNNING.is_switching:
                    raise

        return on_signal

    handlers = _list_ctrl_c_handler() if only_ctrl_c else _list_own_handlers()
    try:
        with swap_signal_handlers({number: watch(handler) for number, handler in handlers.items()}):
            yield
    finally:
        if interruptions:
            raise_interruption()


def _list_ctrl_c_handler() -> dict[int, Any]:
    handler = signal.getsignal(signal.SIGINT)
    return {signal.SIGINT: handler} if handler is signal.default_int_handler else {}


def _list_own_handlers() -> dict[int, Any]:
    """Return the program's handlers by signal. Python's own raises ``KeyboardInterrupt``, which gets out."""
    timed = [number for number, timer in _TIMERS.items() if signal.getitimer(timer)[0]]
    handlers = {number: signal.getsignal(number) for number in (*_SIGNALS, *timed)}
    return {
        number: handler
        for number, handler in handlers.items()
        if callable(handler) and handler is not signal.default_int_handler
    }
