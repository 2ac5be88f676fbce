"""Choose the moment at which the timer signal interrupts a step that takes too long."""

import signal
import warnings
from types import FrameType

_WARNINGS_FILE = warnings.formatwarning.__code__.co_filename
_RETRY_SECONDS = 0.001


def postpone_if_warning(frame: FrameType | None) -> bool:
    """Return whether the signal has interrupted a warning, and if so, have it repeated shortly.

    A loop that forgets an ``await`` spends most of its time in the warning "coroutine was never awaited".
    That runs in a finaliser, where Python would print an exception and carry on.
    """
    if frame is None or frame.f_code.co_filename != _WARNINGS_FILE:
        return False
    signal.setitimer(signal.ITIMER_VIRTUAL, _RETRY_SECONDS, signal.getitimer(signal.ITIMER_VIRTUAL)[1])
    return True
