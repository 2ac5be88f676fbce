"""The moment at which this process imported vicinal. A module that was edited since may be out of date."""

import time

IMPORTED_AT_NS = time.time_ns()
