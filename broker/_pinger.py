"""Keep a connection alive, and notice when it has gone silent without closing, as behind a router."""

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from vicinal._base.system.tcp_uploads import measure_upload

if TYPE_CHECKING:
    import socket

    from vicinal.broker.workload import Workload

# Silence is counted in pings and not in seconds, so the time for which a step blocks the loop does not count.
_MAX_UNANSWERED_PINGS = 3
# Silence may begin just after an answer, which takes one more interval. Another is left for late timers.
_PINGS_PER_LIMIT = _MAX_UNANSWERED_PINGS + 2


class Pinger:
    """Pings the broker at intervals, and gives the connection up within ``Workload.silence_limit``.

    Args:
        workload: the connection's limits.
        ping: sends a PINGREQ.
        give_up: ends the connection, with a reason.
    Attributes:
        unanswered: the pings since the broker was last heard. The client resets it whenever bytes arrive.
    """

    def __init__(
        self, workload: Workload, ping: Callable[[], object], give_up: Callable[[str], None]
    ) -> None:
        self.unanswered = 0
        self._limit = workload.silence_limit
        self._interval = min(self._limit / _PINGS_PER_LIMIT, workload.keepalive / 2)
        self._ping = ping
        self._give_up = give_up
        self._socket: socket.socket | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._acknowledged_bytes = 0
        self._patient_requests = 0

    def start(self, sock: socket.socket | None) -> None:
        """Begin to ping, once the broker has accepted the connection."""
        self._socket = sock
        self._schedule_check()

    def stop(self) -> None:
        """Send no further ping."""
        if self._timer is not None:
            self._timer.cancel()

    @contextlib.contextmanager
    def allow_request(self, timeout: float) -> Iterator[None]:
        """Leave the connection open during a request that may take longer than the limit on silence."""
        if timeout <= self._limit:
            yield
            return
        self._patient_requests += 1
        try:
            yield
        finally:
            self._patient_requests -= 1

    def _schedule_check(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(self._interval, self._check)

    def _check(self) -> None:
        acknowledged, waiting = measure_upload(self._socket)
        # On a slow link, pings queue behind a large message that the broker is still receiving.
        is_uploading = waiting > 0 and acknowledged > self._acknowledged_bytes
        self._acknowledged_bytes = acknowledged
        if is_uploading:
            self.unanswered = 0
        if self.unanswered >= _MAX_UNANSWERED_PINGS and not self._patient_requests:
            seconds = self.unanswered * self._interval
            self._give_up(f"keep-alive timeout: the broker has not answered for {seconds:.3g} s")
            return
        self.unanswered += 1
        self._schedule_check()
        self._ping()
