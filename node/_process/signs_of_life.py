"""Show the runner or the recorder that a process runs and is connected, even if its agents are idle."""

import asyncio
import math
import time
from collections.abc import Callable

from vicinal.node._process.report_format import ALIVE, SIGN_OF_LIFE_INTERVAL

# A progress report carries the next sign if that is due within this many seconds. An active host reports more
# often than that, so its signs need no wake-up and no message of their own.
_EARLY_SECONDS = 0.3


class SignsOfLife:
    """Gives a host's message the key ``alive`` at least once in each interval, from the first ``send`` on."""

    def __init__(self, tell: Callable[[dict[str, object]], None], is_connected: Callable[[], bool]) -> None:
        self._tell = tell
        self._is_connected = is_connected
        self._due = math.inf
        self._timer: asyncio.TimerHandle | None = None

    def send(self) -> None:
        """Send a sign now if the host is connected. Otherwise the signs pause until the next call."""
        if self._is_connected():
            self._send_with({"type": ALIVE})

    def forward_progress(self, message: dict[str, object]) -> None:
        """Send a progress report, with a sign if one is almost due."""
        if time.monotonic() >= self._due - _EARLY_SECONDS and self._is_connected():
            self._send_with(message)
        else:
            self._tell(message)

    def cancel_timer(self) -> None:
        """Cancel the sign that is scheduled."""
        if self._timer is not None:
            self._timer.cancel()

    def _send_with(self, message: dict[str, object]) -> None:
        self.cancel_timer()
        self._due = time.monotonic() + SIGN_OF_LIFE_INTERVAL
        self._timer = asyncio.get_running_loop().call_later(SIGN_OF_LIFE_INTERVAL, self.send)
        self._tell({**message, ALIVE: True})
