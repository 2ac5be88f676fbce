"""Replace signal handlers for the length of a ``with`` block."""

import contextlib
import signal
import threading
from collections.abc import Iterator, Mapping


@contextlib.contextmanager
def swap_signal_handlers(handlers: Mapping[int, signal._HANDLER]) -> Iterator[None]:
    """Install a handler for each signal, and put the former one back at the end of the ``with`` block.

    A handler that someone has installed meanwhile stays, such as a debugger's. Outside the main thread
    nothing is installed, because handlers run only there.
    """
    if threading.current_thread() is not threading.main_thread():
        handlers = {}
    former = {number: signal.getsignal(number) for number in handlers}
    try:
        for number, handler in handlers.items():
            signal.signal(number, handler)
        yield
    finally:
        for number, handler in handlers.items():
            if signal.getsignal(number) is handler:
                signal.signal(number, former[number])
