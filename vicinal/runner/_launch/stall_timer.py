"""A timer that detects when a run has made no progress for too long."""

import time

# Seconds between checks for progress.
STALL_POLL_SECONDS = 1.0


def describe_timeout(seconds: float, cause: str) -> str:
    """Return the error message for a run that has stalled."""
    return f"no progress for {seconds:g} s: {cause} (synchrony.step_timeout sets how long a step may take)"


class StallTimer:
    """Timer for the time without progress, excluding time during which this process was suspended.

    After Ctrl-Z or system sleep, much time has passed but pending progress reports have not been read yet.
    That must not count as a stall.

    Args:
        seconds: the timeout.
    """

    def __init__(self, seconds: float) -> None:
        self.seconds = seconds
        self._looked = time.monotonic()
        self._moved = self._looked
        self._waited = 0.0

    def has_expired(self, moved: float) -> bool:
        """Return whether the timeout has expired. ``moved`` is the monotonic time of the last progress."""
        now = time.monotonic()
        if moved != self._moved:
            self._moved = moved
            self._waited = 0.0
        self._waited += min(now - max(self._looked, moved), 2 * STALL_POLL_SECONDS)
        self._looked = now
        return self._waited > self.seconds
