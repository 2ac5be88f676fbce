"""A clock that nobody can set, and that goes on while the machine is suspended."""

import sys
import time


def read_elapsed_seconds() -> float:
    """Return the seconds since an arbitrary moment. They include suspensions if the system counts those."""
    # On these two systems, `time.monotonic` stands still during a suspension.
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    if sys.platform == "darwin":
        return time.clock_gettime(time.CLOCK_MONOTONIC)
    return time.monotonic()
