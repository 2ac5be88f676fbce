"""The moment at which this process imported vicinal. A module that was edited since may be out of date."""

import time

IMPORTED_AT_NS = time.time_ns()
# Linux dates files by a clock that is up to one tick of this length behind.
FILE_CLOCK_LAG_NS = 10_000_000
