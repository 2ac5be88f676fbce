"""Show the runner or the recorder that a process runs and is connected, whether its agents idle or work."""

import asyncio
import math
import threading
import time
from collections.abc import Callable

from vicinal.node._process.report_format import ALIVE, MAX_SIGN_AGE_AT_STEP, SIGN_OF_LIFE_INTERVAL
from vicinal.node.protocol._stepping.before_step import BEFORE_STEP

# A progress report carries a sign if the last one is this many seconds old. An active host reports more often
# than that, so its signs need no wake-up and no message of their own.
_MAX_SIGN_AGE_AT_REPORT = MAX_SIGN_AGE_AT_STEP / 2


class SignsOfLife:
    """Gives a host's message the key ``alive`` at least once in each interval, from the first ``send`` on.

    Several steps may run in one turn of the event loop, and hold up the timer. So this also sends signs
    between the steps that are taken in the context of its creation.
    """

    def __init__(self, tell: Callable[[dict[str, object]], None], is_connected: Callable[[], bool]) -> None:
        self._tell = tell
        self._is_connected = is_connected
        self._sent_at = math.inf
        self._timer: asyncio.TimerHandle | None = None
        self._loop = asyncio.get_running_loop()
        self._thread = threading.current_thread()
        BEFORE_STEP.set(self._send_before_step)

    def send(self) -> None:
        """Send a sign now if the host is connected. Otherwise the signs pause until the next call."""
        if self._is_connected():
            self._send_with({"type": ALIVE})

    def forward_progress(self, message: dict[str, object]) -> None:
        """Send a progress report, with a sign unless the last one is recent."""
        if time.monotonic() - self._sent_at >= _MAX_SIGN_AGE_AT_REPORT and self._is_connected():
            self._send_with(message)
        else:
            self._tell(message)

    def cancel_timer(self) -> None:
        """Cancel the sign that is scheduled."""
        if self._timer is not None:
            self._timer.cancel()

    def _send_before_step(self) -> None:
        is_due = time.monotonic() - self._sent_at >= MAX_SIGN_AGE_AT_STEP
        # A thread of an agent inherits the context, and may step the agents of a simulation of its own.
        if is_due and threading.current_thread() is self._thread:
            self.send()

    def _send_with(self, message: dict[str, object]) -> None:
        self.cancel_timer()
        self._sent_at = time.monotonic()
        self._timer = self._loop.call_later(SIGN_OF_LIFE_INTERVAL, self.send)
        self._tell({**message, ALIVE: True})
