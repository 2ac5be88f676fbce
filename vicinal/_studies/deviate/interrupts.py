"""Tell a request to end the program from an exception with which a user's mechanism refuses an input."""

import inspect
import itertools
import signal
import traceback
from types import FrameType

from vicinal.errors import Interrupted


def is_interrupt(error: BaseException) -> bool:
    """Return whether an exception asks the program to end.

    A signal handler raises inside whatever code is running. If a program's own handler raises or calls
    ``sys.exit``, only the traceback shows that the mechanism did not. Python passes each handler the frame
    that it interrupts, which also reveals a callable object, and a handler that has removed itself.
    """
    if isinstance(error, Interrupted):
        return True
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    handlers = map(signal.getsignal, signal.valid_signals())
    installed = [getattr(handler, "__code__", None) for handler in handlers]
    return any(
        frame.f_code in installed or _has_argument(frame, caller)
        for caller, frame in itertools.pairwise(frames)
    )


def _has_argument(call: FrameType, value: object) -> bool:
    names, star_name, _, variables = inspect.getargvalues(call)
    starred = variables.get(star_name or "")
    arguments = [*map(variables.get, names), *(starred if isinstance(starred, tuple) else ())]
    return any(argument is value for argument in arguments)
