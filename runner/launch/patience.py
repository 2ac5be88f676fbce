"""How long a run may stand still before it is given up."""

from __future__ import annotations

import time

# Seconds between two looks at whether a run moves.
LOOK_EVERY = 1.0


class StallTimer:
    """Counts the seconds without progress in which this process was there to see any.

    After Ctrl-Z and ``fg``, or when the lid is opened, an hour has passed and nothing has been read: what has
    arrived meanwhile comes first.

    Args:
        seconds: without progress that are too many.
    """

    def __init__(self, seconds: float) -> None:
        self.seconds = seconds
        self._looked = time.monotonic()
        self._moved, self._waited = self._looked, 0.0

    def is_over(self, moved: float) -> bool:
        """Look again; ``moved`` is when there was progress, on the monotonic clock."""
        now = time.monotonic()
        if moved != self._moved:
            self._moved, self._waited = moved, 0.0
        self._waited += min(now - max(self._looked, moved), 2 * LOOK_EVERY)
        self._looked = now
        return self._waited > self.seconds
